//! Encrypted backups.
//!
//! ```text
//!   "kvraft encrypted backup 1\n"   salt (16 bytes)   chunk   chunk   …   last chunk
//! ```
//!
//! Argon2id derives the key from the passphrase and the salt, with the second set of parameters in
//! RFC 9106. Each chunk is 64 KiB of the snapshot, sealed with ChaCha20-Poly1305; the last one is
//! shorter and may be empty. The nonce holds the chunk's number and a flag for the last chunk (the
//! STREAM construction), so reordered and truncated files are noticed. The rest of the nonce is
//! zero, because each file has its own key.

use std::fs::File;
use std::io::{self, Read, Write};

use aead_stream::{DecryptorBE32, EncryptorBE32};
use argon2::{Algorithm, Argon2, Params, Version};
use chacha20poly1305::{ChaCha20Poly1305, Key};

/// Beginning of an encrypted file of any version.
pub const MAGIC: &[u8] = b"kvraft encrypted backup ";
const VERSION: &[u8] = b"1\n";

const SALT_BYTES: usize = 16;
const CHUNK_BYTES: usize = 64 << 10;
const TAG_BYTES: usize = 16;

fn invalid(why: impl ToString) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why.to_string())
}

fn derive_key(passphrase: &str, salt: &[u8]) -> io::Result<Key> {
    let params = Params::new(64 << 10, 3, 4, None).map_err(invalid)?;
    let argon2 = Argon2::new(Algorithm::Argon2id, Version::V0x13, params);
    let mut key = Key::default();
    argon2.hash_password_into(passphrase.as_bytes(), salt, &mut key).map_err(invalid)?;
    Ok(key)
}

/// File that receives a snapshot, encrypted if there is a passphrase.
pub struct Sink<'a> {
    file: &'a File,
    encryptor: Option<Encryptor<&'a File>>,
}

impl Sink<'_> {
    pub fn new<'a>(file: &'a File, passphrase: Option<&str>) -> io::Result<Sink<'a>> {
        Ok(Sink { file, encryptor: passphrase.map(|it| Encryptor::new(it, file)).transpose()? })
    }

    pub fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        match &mut self.encryptor {
            Some(encryptor) => encryptor.push(bytes),
            None => self.file.write_all(bytes),
        }
    }

    pub fn finish(self) -> io::Result<()> {
        self.encryptor.map_or(Ok(()), Encryptor::finish)
    }
}

/// Encrypts everything that is pushed into it. The output is incomplete until it is finished.
struct Encryptor<W> {
    output: W,
    stream: EncryptorBE32<ChaCha20Poly1305>,
    pending: Vec<u8>,
}

impl<W: Write> Encryptor<W> {
    fn new(passphrase: &str, mut output: W) -> io::Result<Encryptor<W>> {
        let salt: [u8; SALT_BYTES] = rand::random();
        let stream = EncryptorBE32::new(&derive_key(passphrase, &salt)?, &Default::default());
        output.write_all(&[MAGIC, VERSION, &salt].concat())?;
        Ok(Encryptor { output, stream, pending: Vec::new() })
    }

    fn push(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.pending.extend_from_slice(bytes);
        for chunk in self.pending.chunks_exact(CHUNK_BYTES) {
            self.output.write_all(&self.stream.encrypt_next(chunk).map_err(invalid)?)?;
        }
        self.pending.drain(..self.pending.len() / CHUNK_BYTES * CHUNK_BYTES);
        Ok(())
    }

    fn finish(mut self) -> io::Result<()> {
        self.output.write_all(&self.stream.encrypt_last(&self.pending[..]).map_err(invalid)?)
    }
}

/// Decrypts `input`, from which [`MAGIC`] has been read. After an error, `output` is incomplete.
pub fn decrypt(passphrase: &str, mut input: impl Read, mut output: impl Write) -> io::Result<()> {
    let mut read = |count: usize| {
        let mut bytes = Vec::with_capacity(count);
        (&mut input).take(count as u64).read_to_end(&mut bytes).map(|_| bytes)
    };
    let version = read(VERSION.len())?;
    let salt = read(SALT_BYTES)?;
    if salt.len() < SALT_BYTES {
        return Err(invalid("the file is truncated"));
    }
    if version != VERSION {
        return Err(invalid("a newer kvraft encrypted it: use that one"));
    }
    let key = derive_key(passphrase, &salt)?;
    let mut stream = DecryptorBE32::<ChaCha20Poly1305>::new(&key, &Default::default());
    let mut why = "the passphrase is wrong, or the file is damaged";
    loop {
        let chunk = read(CHUNK_BYTES + TAG_BYTES)?;
        if chunk.len() < CHUNK_BYTES + TAG_BYTES {
            return output.write_all(&stream.decrypt_last(&chunk[..]).map_err(|_| invalid(why))?);
        }
        output.write_all(&stream.decrypt_next(&chunk[..]).map_err(|_| invalid(why))?)?;
        why = "the file is damaged or truncated";
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: usize = MAGIC.len() + VERSION.len() + SALT_BYTES;
    const SEALED: usize = CHUNK_BYTES + TAG_BYTES;

    fn encrypted(data: &[u8]) -> Vec<u8> {
        let mut file = Vec::new();
        let mut encryptor = Encryptor::new("right", &mut file).unwrap();
        data.chunks(50_000).for_each(|piece| encryptor.push(piece).unwrap());
        encryptor.finish().unwrap();
        file
    }

    fn decrypted(passphrase: &str, file: &[u8]) -> Result<Vec<u8>, String> {
        let mut data = Vec::new();
        let result = decrypt(passphrase, &file[MAGIC.len()..], &mut data);
        result.map(|()| data).map_err(|error| error.to_string())
    }

    #[test]
    fn data_of_any_length_round_trips() {
        for length in [0, CHUNK_BYTES, 2 * CHUNK_BYTES + 1] {
            let data: Vec<u8> = (0..length).map(|i| (i % 251) as u8).collect();
            assert!(decrypted("right", &encrypted(&data)) == Ok(data), "{length}");
        }
    }

    #[test]
    fn a_wrong_passphrase_and_every_kind_of_damage_are_noticed() {
        let file = encrypted(&vec![7; 3 * CHUNK_BYTES]);
        assert!(decrypted("wrong", &file).unwrap_err().contains("passphrase is wrong"));
        let mut flipped = file.clone();
        let mut reordered = file.clone();
        flipped[HEADER + SEALED] ^= 1;
        reordered[HEADER + SEALED..HEADER + 3 * SEALED].rotate_left(SEALED);
        let extended = [&file[..], b"x"].concat();
        for damaged in [&flipped, &reordered, &extended, &file[..HEADER + SEALED], &file[..30]] {
            assert!(decrypted("right", damaged).unwrap_err().ends_with("truncated"));
        }
    }
}
