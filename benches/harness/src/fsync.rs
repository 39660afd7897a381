use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::time::Instant;

use anyhow::{Context, Result};
use serde::Serialize;

use crate::Latency;

/// Measures how long the disk takes to append and sync a page.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Fsync {
    pub p50: f64,
    pub p99: f64,
}

const APPENDS: usize = 200;
/// A page, the smallest write.
const BYTES: usize = 4096;

/// Repeatedly appends to a file in `dir` and syncs it.
pub fn measure(dir: &Path) -> Result<Fsync> {
    let path = dir.join("fsync.tmp");
    let mut file = File::create(&path).with_context(|| format!("cannot write {path:?}"))?;
    let mut latency = Latency::new();
    for _ in 0..APPENDS {
        let start = Instant::now();
        file.write_all(&[7; BYTES])?;
        file.sync_data()?;
        latency.record(start.elapsed());
    }
    drop(file);
    std::fs::remove_file(&path)?;
    Ok(Fsync { p50: latency.us(0.5), p99: latency.us(0.99) })
}
