//! JSON Web Tokens (RFC 7519), signed with the operator's private key.
//!
//! Nodes accept only tokens that a node has issued. The header must therefore equal the one that
//! belongs to the key, and is never parsed: a token cannot choose its algorithm.
//!
//! A JWT library would only add that parser. It would also bring a second implementation of RSA and
//! elliptic curves, beside the one in `ring` that TLS uses.

use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::rand::SystemRandom;
use ring::signature::{
    self, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaKeyPair, UnparsedPublicKey,
    VerificationAlgorithm,
};
use serde::{Deserialize, Serialize};

use kvraft_net::tls::{TlsError, read_keys};

/// Content of a token: etcd's claims, and the cluster.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Claims {
    pub username: String,
    /// Revision of the users and roles when the password was checked.
    pub revision: u64,
    /// Unix time, in seconds, from which the token is invalid.
    pub exp: u64,
    /// ID of the cluster. Two clusters may share a key, and then must not share tokens.
    pub aud: String,
}

pub(super) struct JwtKey {
    pair: Pair,
    public: UnparsedPublicKey<Vec<u8>>,
    /// Encoded header, with the dot after it.
    header: String,
}

enum Pair {
    Rsa(RsaKeyPair),
    Ecdsa(EcdsaKeyPair),
    Ed25519(Ed25519KeyPair),
}

impl JwtKey {
    pub fn read(path: &Path) -> Result<JwtKey, TlsError> {
        let key = read_keys(path)?.iter().find_map(|key| JwtKey::from_der(key.secret_der()));
        let why = "tokens cannot be signed with this key: create one with `openssl genpkey \
                   -algorithm ed25519`, or use RSA (2048 to 4096 bits) or P-256 in PKCS #8 form";
        key.ok_or_else(|| TlsError::new(path, why))
    }

    fn from_der(der: &[u8]) -> Option<JwtKey> {
        let of = |name, algorithm: &'static dyn VerificationAlgorithm, public: Vec<u8>, pair| {
            let header = BASE64.encode(format!(r#"{{"alg":"{name}","typ":"JWT"}}"#)) + ".";
            Some(JwtKey { pair, public: UnparsedPublicKey::new(algorithm, public), header })
        };
        if let Ok(pair) = RsaKeyPair::from_pkcs8(der).or_else(|_| RsaKeyPair::from_der(der)) {
            let public = pair.public_key().as_ref().to_vec();
            return of("RS256", &signature::RSA_PKCS1_2048_8192_SHA256, public, Pair::Rsa(pair));
        }
        let p256 = &signature::ECDSA_P256_SHA256_FIXED_SIGNING;
        if let Ok(pair) = EcdsaKeyPair::from_pkcs8(p256, der, &SystemRandom::new()) {
            let public = pair.public_key().as_ref().to_vec();
            return of("ES256", &signature::ECDSA_P256_SHA256_FIXED, public, Pair::Ecdsa(pair));
        }
        let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(der).ok()?;
        of("EdDSA", &signature::ED25519, pair.public_key().as_ref().to_vec(), Pair::Ed25519(pair))
    }

    /// Returns the signed token, or `None` if the system has no random numbers.
    pub fn sign(&self, claims: &Claims) -> Option<String> {
        let text = self.header.clone() + &BASE64.encode(serde_json::to_vec(claims).ok()?);
        let (message, random) = (text.as_bytes(), SystemRandom::new());
        let signature = match &self.pair {
            Pair::Rsa(pair) => {
                let mut signature = vec![0; pair.public().modulus_len()];
                pair.sign(&signature::RSA_PKCS1_SHA256, &random, message, &mut signature).ok()?;
                BASE64.encode(signature)
            }
            Pair::Ecdsa(pair) => BASE64.encode(pair.sign(&random, message).ok()?),
            Pair::Ed25519(pair) => BASE64.encode(pair.sign(message)),
        };
        Some(format!("{text}.{signature}"))
    }

    /// Returns the claims of a token that this key signed. The caller must check them.
    pub fn verify(&self, token: &[u8]) -> Option<Claims> {
        let (text, signature) = std::str::from_utf8(token).ok()?.rsplit_once('.')?;
        let claims = text.strip_prefix(&self.header)?;
        self.public.verify(text.as_bytes(), &BASE64.decode(signature).ok()?).ok()?;
        serde_json::from_slice(&BASE64.decode(claims).ok()?).ok()
    }
}
