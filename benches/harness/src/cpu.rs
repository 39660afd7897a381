use std::fs;
use std::time::Duration;

use anyhow::{Context, Result};

/// Returns the CPU time of all threads of this process, which does not depend on other processes.
pub fn cpu_time() -> Result<Duration> {
    let mut total = 0;
    for task in fs::read_dir("/proc/self/task")? {
        // A thread that ends meanwhile is not measured.
        let Ok(text) = fs::read_to_string(task?.path().join("schedstat")) else { continue };
        let ran = text.split(' ').next().context("an empty schedstat")?;
        total += ran.parse::<u64>()?;
    }
    Ok(Duration::from_nanos(total))
}
