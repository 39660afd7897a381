use std::fs;

use anyhow::Result;

/// Returns the load of the machine, for a note below the table.
pub fn busy() -> Result<String> {
    let load = fs::read_to_string("/proc/loadavg")?;
    let load: Vec<_> = load.split(' ').take(2).collect();
    Ok(format!("Before the benchmark, {} threads ran or waited on average.", load.join(" and ")))
}
