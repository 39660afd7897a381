use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::{self, Read};
use std::sync::LazyLock;

use xxhash_rust::xxh3::Xxh3;

/// Linkers put the build id of ELF and the UUID of Mach-O near the beginning of an executable.
const HEAD_BYTES: u64 = 64 << 10;

/// Hashes the length, the modification time and the beginning of the executable. Hashing the whole
/// file would delay each start.
pub(crate) fn current() -> Option<u64> {
    static ID: LazyLock<Option<u64>> = LazyLock::new(|| read().ok());
    *ID
}

/// Hashes all bytes of the executable, once. Blocks.
pub(crate) fn executable_hash() -> Option<u64> {
    static HASH: LazyLock<Option<u64>> = LazyLock::new(|| open().and_then(hash_all).ok());
    *HASH
}

fn hash_all(mut file: impl Read) -> io::Result<u64> {
    let mut hasher = Xxh3::new();
    let mut buffer = vec![0_u8; 256 << 10];
    loop {
        match file.read(&mut buffer) {
            Ok(0) => return Ok(hasher.digest()),
            Ok(len) => hasher.update(&buffer[..len]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
}

fn open() -> io::Result<File> {
    // The link leads to the running executable even if a deployment has replaced the file (proc_pid_exe(5)).
    File::open("/proc/self/exe").or_else(|_| File::open(std::env::current_exe()?))
}

fn read() -> io::Result<u64> {
    let file = open()?;
    let metadata = file.metadata()?;
    let mut head = Vec::new();
    file.take(HEAD_BYTES).read_to_end(&mut head)?;
    let mut hasher = DefaultHasher::new();
    (metadata.len(), metadata.modified()?, head).hash(&mut hasher);
    Ok(hasher.finish())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_byte_of_an_executable_changes_its_hash() {
        let mut bytes = vec![0_u8; 1 << 20];
        let before = hash_all(&bytes[..]).expect("readable");
        bytes[(1 << 20) - 1] = 1;
        assert_ne!(hash_all(&bytes[..]).expect("readable"), before);
    }
}
