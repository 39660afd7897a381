use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use catga_servers::Missing;

/// A temporary file system, which is unmounted on drop.
pub(crate) struct Mount(PathBuf);

impl Mount {
    /// Mounts a tmpfs of `size` (`48m`) at the directory `at`.
    ///
    /// # Errors
    /// When this process has no permission to mount.
    pub(crate) fn new(at: &Path, size: &str) -> Result<Self, String> {
        let option = format!("size={size}");
        run(Command::new("mount").args(["-t", "tmpfs", "-o", &option, "tmpfs"]).arg(at))?;
        Ok(Self(at.to_owned()))
    }

    /// Creates a file system of `kind` with `bytes` bytes in the file `image`, and mounts it at the directory `at`.
    /// `tools` is the directory of its `mkfs`.
    ///
    /// # Errors
    /// When this process has no permission to mount, or the machine does not support `kind`.
    pub(crate) fn of(
        kind: &str,
        tools: &Path,
        image: &Path,
        bytes: u64,
        at: &Path,
    ) -> Result<Self, String> {
        File::create(image)
            .and_then(|file| file.set_len(bytes))
            .map_err(|error| error.to_string())?;
        run(Command::new(tools.join(format!("mkfs.{kind}"))).arg("-q").arg(image))?;
        // A kernel may lack btrfs, and a container may lack loop devices.
        run(Command::new("mount").args(["-t", kind, "-o", "loop"]).args([image, at]))
            .map_err(|why| format!("{}: {why}", Missing::root()))?;
        Ok(Self(at.to_owned()))
    }
}

fn run(command: &mut Command) -> Result<(), String> {
    match command.stdin(Stdio::null()).output() {
        Ok(Output { status, .. }) if status.success() => Ok(()),
        Ok(output) => Err(String::from_utf8_lossy(&output.stderr).trim().to_owned()),
        Err(error) => Err(format!("cannot run {}: {error}", command.get_program().display())),
    }
}

impl Drop for Mount {
    fn drop(&mut self) {
        // Lazily, since processes may still have open files there.
        let _ = Command::new("umount").arg("-l").arg(&self.0).status();
    }
}
