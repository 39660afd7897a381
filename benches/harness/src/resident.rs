use std::fs;

use anyhow::{Context, Result};

/// Returns the resident memory of a process in megabytes.
pub fn resident_mb(process: u32) -> Result<f64> {
    Ok(process_count(process, "status", "VmRSS")? as f64 * 1024.0 / 1e6)
}

/// Returns the most resident memory that a process has had, in megabytes.
pub fn peak_mb(process: u32) -> Result<f64> {
    Ok(process_count(process, "status", "VmHWM")? as f64 * 1024.0 / 1e6)
}

/// Returns the number called `name` in a file of `/proc/PROCESS`.
pub fn process_count(process: u32, file: &str, name: &str) -> Result<u64> {
    let text = fs::read_to_string(format!("/proc/{process}/{file}"))?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let number = value.and_then(|value| value.split_whitespace().next());
    Ok(number.with_context(|| format!("no {name} in /proc/{process}/{file}"))?.parse()?)
}
