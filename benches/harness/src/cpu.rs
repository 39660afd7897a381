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

/// The time of all cores of the machine since its start, in ticks.
#[derive(Clone, Copy, Debug)]
pub struct MachineTime {
    idle: u64,
    all: u64,
}

impl MachineTime {
    /// Reads the first line of `/proc/stat`; none on another system than Linux.
    pub fn now() -> Option<Self> {
        let text = fs::read_to_string("/proc/stat").ok()?;
        // The times of guests follow, and are part of the user's (proc_stat(5)).
        let ticks = text.split_whitespace().skip(1).take(8).map(|it| it.parse().ok());
        let ticks: Vec<u64> = ticks.collect::<Option<_>>()?;
        Some(Self { idle: ticks.get(3)? + ticks.get(4)?, all: ticks.iter().sum() })
    }

    /// The share of the time since then in which cores were idle, or waited for a disk.
    pub fn idle_share(self) -> Option<f64> {
        let now = Self::now().filter(|now| now.all > self.all)?;
        Some(now.idle.saturating_sub(self.idle) as f64 / (now.all - self.all) as f64)
    }
}
