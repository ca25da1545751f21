//! Reservation of space, so that a write within a file succeeds on a full disk.
//!
//! Btrfs writes each change to a new place, so its reservation holds only for the first write to a
//! block. A file with the attribute NOCOW is overwritten in place. ZFS reserves nothing.

use std::fs::File;
use std::io;

use rustix::fs::{
    FallocateFlags, FsWord, IFlags, fallocate, fstatfs, ioctl_getflags, ioctl_setflags,
};

/// File system type that `statfs` returns for Btrfs.
const BTRFS: FsWord = 0x9123_683e;

/// Returns true if Btrfs needs new space to overwrite a part of `file`.
pub(super) fn is_copied_on_write(file: &File) -> bool {
    fstatfs(file).is_ok_and(|system| system.f_type == BTRFS)
        && ioctl_getflags(file).is_ok_and(|flags| !flags.contains(IFlags::NOCOW))
}

/// Makes Btrfs overwrite `file` in place. The file must be empty.
pub fn overwrite_in_place(file: &File) -> io::Result<()> {
    if is_copied_on_write(file) {
        ioctl_setflags(file, ioctl_getflags(file)? | IFlags::NOCOW)?;
    }
    Ok(())
}

/// Makes the file `size` bytes long and reserves the space.
///
/// Does not use fs2: its `allocate` calls posix_fallocate, which *returns* the error number, but
/// then reports the unrelated value of errno. A full disk could not be distinguished from other
/// errors.
pub(super) fn allocate(file: &File, size: u64) -> io::Result<()> {
    loop {
        match fallocate(file, FallocateFlags::empty(), 0, size) {
            Ok(()) => return Ok(()),
            Err(rustix::io::Errno::INTR) => {}
            // The file system cannot reserve space. Later writes may be refused, which the log
            // handles.
            Err(rustix::io::Errno::OPNOTSUPP) => return file.set_len(size),
            Err(error) => return Err(error.into()),
        }
    }
}
