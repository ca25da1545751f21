//! Reader of a log file that grows and is rotated.

use std::io::SeekFrom;
use std::path::{Path, PathBuf};

use tokio::fs::File;
use tokio::io::{AsyncReadExt, AsyncSeekExt};

use super::line::LogLine;
use crate::failure::Failure;
use kvraft_types::NodeId;

/// Maximum number of bytes to read at once, and from the end of an existing file.
const TAIL_BYTES: u64 = 4 << 20;

/// Reader of the end of a log file. It continues with the next file after a rotation.
pub struct Tail {
    pub source: Option<NodeId>,
    path: PathBuf,
    file: Option<File>,
    position: u64,
    /// Line that is not complete yet.
    partial_line: Vec<u8>,
    /// Last complete line.
    last: LogLine,
}

impl Tail {
    pub fn new(source: Option<NodeId>, path: PathBuf) -> Tail {
        Tail {
            source,
            path,
            file: None,
            position: 0,
            partial_line: Vec::new(),
            last: LogLine::default(),
        }
    }

    /// Returns the complete lines written since the last call.
    pub async fn read_new_lines(&mut self) -> Result<Vec<LogLine>, Failure> {
        let read_failure = |path: &Path, error: std::io::Error| {
            Failure::failed(format!("cannot read {}: {error}", path.display()))
        };
        let mut bytes = std::mem::take(&mut self.partial_line);
        let result = self.read(&mut bytes).await;
        result.map_err(|error| read_failure(&self.path, error))?;
        let end = bytes.iter().rposition(|byte| *byte == b'\n').map_or(0, |at| at + 1);
        self.partial_line = bytes.split_off(end);
        let text = String::from_utf8_lossy(&bytes);
        let mut lines = Vec::new();
        for text in text.lines().filter(|text| !text.is_empty()) {
            self.last = LogLine::parse(self.source, text, &self.last);
            lines.push(self.last.clone());
        }
        Ok(lines)
    }

    async fn read(&mut self, bytes: &mut Vec<u8>) -> std::io::Result<()> {
        if let Some(file) = &mut self.file {
            self.position += file.take(TAIL_BYTES).read_to_end(bytes).await? as u64;
        }
        // If the file was rotated or truncated, start at the beginning of the current one. The rest
        // of the old file has been read above.
        let on_disk = match tokio::fs::metadata(&self.path).await {
            Ok(on_disk) => on_disk,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error),
        };
        if let Some(file) = &self.file {
            use std::os::unix::fs::MetadataExt;
            let same = file.metadata().await?.ino() == on_disk.ino();
            if same && on_disk.len() >= self.position {
                return Ok(());
            }
            self.position = 0;
        }
        let starts_mid_file = self.file.is_none() && on_disk.len() > TAIL_BYTES;
        let mut file = File::open(&self.path).await?;
        if starts_mid_file {
            self.position = on_disk.len() - TAIL_BYTES;
            file.seek(SeekFrom::Start(self.position)).await?;
        }
        self.position += (&mut file).take(TAIL_BYTES).read_to_end(bytes).await? as u64;
        if starts_mid_file {
            // Discard the incomplete first line.
            let end = bytes.iter().position(|byte| *byte == b'\n').map_or(bytes.len(), |at| at + 1);
            bytes.drain(..end);
        }
        self.file = Some(file);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[tokio::test]
    async fn a_growing_file_is_followed_through_its_rotation() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("node.log");
        let mut tail = Tail::new(Some(NodeId(1)), path.clone());
        let read = |lines: Vec<LogLine>| lines.into_iter().map(|l| l.text).collect::<Vec<_>>();
        assert!(tail.read_new_lines().await.unwrap().is_empty());
        let mut file = std::fs::File::create(&path).unwrap();
        write!(file, "one\ntw").unwrap();
        assert_eq!(read(tail.read_new_lines().await.unwrap()), ["one"]);
        writeln!(file, "o").unwrap();
        assert_eq!(read(tail.read_new_lines().await.unwrap()), ["two"]);
        writeln!(file, "three").unwrap();
        std::fs::rename(&path, directory.path().join("node.1.log")).unwrap();
        std::fs::write(&path, "four\n").unwrap();
        assert_eq!(read(tail.read_new_lines().await.unwrap()), ["three", "four"]);
        assert!(tail.read_new_lines().await.unwrap().is_empty());
    }
}
