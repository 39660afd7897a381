//! A planted leak, which shows that a soak can fail.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::{io, thread};

const BYTES: usize = 1 << 20;
const DESCRIPTORS: usize = 4;

/// Leaks memory, a thread, descriptors and a file with each order.
pub(crate) struct Leak {
    dir: PathBuf,
}

impl Leak {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self { dir: data_dir.join("leak") }
    }

    pub(crate) fn grow(&self, order: u32) -> io::Result<()> {
        fs::create_dir_all(&self.dir)?;
        let file = File::create(self.dir.join(order.to_string()))?;
        file.set_len(BYTES as u64)?;
        let files = (0..DESCRIPTORS).map(|_| file.try_clone()).collect::<io::Result<Vec<_>>>()?;
        let held = (files, vec![1_u8; BYTES]);
        thread::Builder::new().spawn(move || {
            loop {
                std::hint::black_box(&held);
                thread::park();
            }
        })?;
        Ok(())
    }
}
