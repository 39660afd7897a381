use std::fs;
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{FallocateFlags, fallocate, fstatvfs, statvfs};
use rustix::io::{Errno, retry_on_intr};

use crate::{BoxFuture, File, Files, Lock, Open};

/// The file system of the machine.
#[derive(Clone, Copy, Debug, Default)]
pub struct Disk;

impl Disk {
    /// Creates `dir` and its missing parents, for their owner and group only: they get the data of all callers.
    ///
    /// # Errors
    /// When one of them cannot be created.
    pub fn create_private_dir(dir: &Path) -> io::Result<()> {
        fs::DirBuilder::new().mode(0o770).recursive(true).create(dir)
    }

    /// Options with which a new file is for its owner and group only, also in a directory that is open to all.
    pub fn private_file() -> fs::OpenOptions {
        let mut options = fs::OpenOptions::new();
        options.mode(0o660);
        options
    }
}

impl Files for Disk {
    fn real_path(&self, path: &Path) -> Option<PathBuf> {
        Some(path.to_owned())
    }

    fn unmounted_volume(&self, dir: &Path) -> Option<PathBuf> {
        crate::machine::unmounted_volume(dir)
    }

    fn open(&self, path: &Path, open: Open) -> io::Result<Arc<dyn File>> {
        let mut options = Self::private_file();
        options.read(true);
        match open {
            Open::Read => {}
            Open::Write => _ = options.write(true),
            Open::Create => _ = options.write(true).create_new(true),
        }
        Ok(Arc::new(DiskFile(options.open(path)?)))
    }

    fn create_dir(&self, path: &Path) -> BoxFuture<'_, io::Result<()>> {
        let path = path.to_owned();
        Box::pin(async move {
            let mut made = Vec::new();
            let mut missing = path.as_path();
            while !missing.as_os_str().is_empty() && !missing.exists() {
                made.push(missing);
                missing = missing.parent().unwrap_or(Path::new(""));
            }
            Self::create_private_dir(&path)?;
            // The parent directory makes the name of a directory durable.
            for dir in made {
                sync_dir(dir.parent().unwrap_or(Path::new("")))?;
            }
            Ok(())
        })
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in fs::read_dir(dir)? {
            names.push(entry?.file_name().to_string_lossy().into_owned());
        }
        names.sort_unstable();
        Ok(names)
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        fs::remove_file(path)
    }

    fn sync_dir(&self, dir: &Path) -> BoxFuture<'_, io::Result<()>> {
        let dir = dir.to_owned();
        Box::pin(async move { sync_dir(&dir) })
    }

    fn lock(&self, path: &Path) -> io::Result<Lock> {
        let mut options = Self::private_file();
        let file = match options.write(true).create(true).truncate(false).open(path) {
            // A tool may see a volume through a read-only mount, while a node writes to it through another.
            Err(_) if is_locked(path) => return Err(io::ErrorKind::WouldBlock.into()),
            opened => opened?,
        };
        file.try_lock()?;
        Ok(Lock::new(file))
    }

    fn space(&self, dir: &Path) -> io::Result<u64> {
        let free = statvfs(dir)?;
        Ok(free.f_bavail.saturating_mul(free.f_frsize))
    }
}

/// True if the file at `path` has an exclusive lock. It needs no permission to write.
fn is_locked(path: &Path) -> bool {
    let Ok(file) = fs::File::open(path) else { return false };
    matches!(file.try_lock_shared(), Err(fs::TryLockError::WouldBlock))
}

fn sync_dir(dir: &Path) -> io::Result<()> {
    let dir = if dir.as_os_str().is_empty() { Path::new(".") } else { dir };
    fs::File::open(dir)?.sync_all()
}

/// Errors of file systems that cannot reserve space. The first two are equal on Linux only.
const UNSUPPORTED: [Errno; 3] = [Errno::NOTSUP, Errno::OPNOTSUPP, Errno::NOSYS];

#[derive(Debug)]
struct DiskFile(fs::File);

impl DiskFile {
    /// Disables copy-on-write on btrfs; the file must still be empty. With copy-on-write, each write needs a new
    /// block, and fails on a full disk in spite of `fallocate` (btrfs(5), `nodatacow`; systemd-journald does the
    /// same). The file then has no checksums. Other file systems reject the flag, which is ignored.
    fn disable_copy_on_write(&self) {
        #[cfg(target_os = "linux")]
        if let Ok(flags) = rustix::fs::ioctl_getflags(&self.0) {
            let _ = rustix::fs::ioctl_setflags(&self.0, flags | rustix::fs::IFlags::NOCOW);
        }
    }

    fn write_zeros(&self, start: u64, end: u64) -> io::Result<()> {
        let zeros = vec![0; 1 << 20];
        let mut at = start;
        while at < end {
            let piece = usize::try_from(end - at).unwrap_or(usize::MAX).min(zeros.len());
            self.write_at(&zeros[..piece], at)?;
            at += piece as u64;
        }
        Ok(())
    }
}

impl File for DiskFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.metadata()?.len())
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        self.0.read_exact_at(buffer, offset)
    }

    fn write_at(&self, data: &[u8], offset: u64) -> io::Result<()> {
        self.0.write_all_at(data, offset)
    }

    fn allocate(&self, len: u64) -> io::Result<()> {
        let has = self.len()?;
        if cfg!(target_vendor = "apple") && has >= len {
            // The call would reserve as much again, and truncate a longer file (rustix, `fallocate`).
            return Ok(());
        }
        if has == 0 {
            self.disable_copy_on_write();
        }
        // A signal may interrupt the call (fallocate(2), EINTR).
        match retry_on_intr(|| fallocate(&self.0, FallocateFlags::empty(), 0, len)) {
            // ext2, ext3, NFS and others: writing zeros reserves the space. Fails without writing if even the blocks
            // reserved for root would not suffice, because the caller keeps retrying.
            Err(error) if UNSUPPORTED.contains(&error) => match fstatvfs(&self.0)? {
                free if free.f_bfree.saturating_mul(free.f_frsize) < len.saturating_sub(has) => {
                    Err(Errno::NOSPC.into())
                }
                _ => self.write_zeros(has, len),
            },
            done => Ok(done?),
        }
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        self.0.set_len(len)
    }

    #[cfg(target_os = "linux")]
    fn drop_cache(&self, offset: u64) {
        let _ = rustix::fs::fadvise(&self.0, offset, None, rustix::fs::Advice::DontNeed);
    }

    fn sync(&self) -> BoxFuture<'_, io::Result<()>> {
        Box::pin(async { self.0.sync_data() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn files_can_be_written_read_renamed_and_removed() {
        let dir = tempfile::tempdir().expect("a directory");
        let deep = dir.path().join("a/b");
        Disk.create_dir(&deep).await.expect("made");
        Disk.create_dir(&deep).await.expect("is there already");
        #[cfg(unix)]
        assert_eq!(std::os::unix::fs::MetadataExt::mode(&deep.metadata().expect("there")) & 0o7, 0);
        let one = deep.join("one");
        let two = deep.join("two");
        let file = Disk.open(&one, Open::Create).expect("new");
        assert_eq!(
            Disk.open(&one, Open::Create).expect_err("is there").kind(),
            io::ErrorKind::AlreadyExists
        );
        file.allocate(8192).expect("room");
        file.write_at(b"there", 4096).expect("written");
        file.sync().await.expect("durable");
        Disk.rename(&one, &two).expect("renamed");
        Disk.sync_dir(&deep).await.expect("durable");
        let mut read = [1; 6];
        let again = Disk.open(&two, Open::Read).expect("is there");
        again.read_at(&mut read, 4095).expect("read");
        assert_eq!((&read, again.len().expect("a length")), (b"\0there", 8192));
        let beyond = again.read_at(&mut read, 8190).expect_err("it ends");
        assert_eq!(beyond.kind(), io::ErrorKind::UnexpectedEof);
        assert_eq!(Disk.list(&deep).expect("names"), ["two"]);
        assert!(Disk.space(&deep).expect("a number") > 0);
        Disk.remove(&two).expect("removed");
        assert_eq!(Disk.open(&two, Open::Read).expect_err("gone").kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_lock_is_exclusive() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("lock");
        let held = Disk.lock(&path).expect("free");
        assert_eq!(Disk.lock(&path).expect_err("held").kind(), io::ErrorKind::WouldBlock);
        drop(held);
        Disk.lock(&path).expect("free again");
    }

    #[test]
    fn a_lock_is_noticed_at_a_path_that_cannot_be_written() {
        // Not even root can open a directory for writing.
        let dir = tempfile::tempdir().expect("a directory");
        let refusal = || Disk.lock(dir.path()).expect_err("it cannot be written").kind();
        assert_eq!(refusal(), io::ErrorKind::IsADirectory);
        let holder = fs::File::open(dir.path()).expect("it can be read");
        holder.try_lock().expect("free");
        assert_eq!(refusal(), io::ErrorKind::WouldBlock);
    }
}
