//! Reads from Linux how much processor time the process has used, and how long tasks have waited for a processor.

use std::path::Path;

use crate::Node;

/// The unit of the times in `/proc/self/stat`.
const TICKS_PER_SECOND: f64 = 100.0;

/// The indexes of `utime` and `stime` among the fields of `/proc/self/stat` that follow the name of the process. See
/// `proc_pid_stat(5)`.
const USER_TICKS_INDEX: usize = 11;
const SYSTEM_TICKS_INDEX: usize = 12;

/// Totals of processor time, in seconds. Both are `None` in a simulation, and on systems other than Linux.
pub(crate) struct ProcessorSeconds {
    /// The time that the process has used.
    pub(crate) used: Option<f64>,
    /// The time in which some task of the container, or else of the machine, was waiting for a processor.
    pub(crate) waiting: Option<f64>,
}

impl ProcessorSeconds {
    pub(crate) fn of(node: &Node) -> Self {
        let files = node.0.context.host.files();
        let read_file = |path| std::fs::read_to_string(files.real_path(Path::new(path))?).ok();

        let pressure =
            read_file("/sys/fs/cgroup/cpu.pressure").or_else(|| read_file("/proc/pressure/cpu"));
        let waiting = pressure.and_then(|pressure| waiting_seconds(&pressure));
        let used = read_file("/proc/self/stat").and_then(|stat| used_seconds(&stat));
        Self { used, waiting }
    }
}

/// Parses a pressure file, whose first line is like `some avg10=0.00 avg60=0.00 avg300=0.00 total=1500`.
fn waiting_seconds(pressure: &str) -> Option<f64> {
    let (_, total) = pressure.split_once("total=")?;
    let microseconds = nth_number(total, 0)?;
    Some(microseconds / 1e6)
}

/// Parses `/proc/self/stat`.
fn used_seconds(stat: &str) -> Option<f64> {
    // The name of the process is in parentheses and may contain any character, so the fields begin after the last `)`.
    let (_, fields) = stat.rsplit_once(')')?;
    let ticks = nth_number(fields, USER_TICKS_INDEX)? + nth_number(fields, SYSTEM_TICKS_INDEX)?;
    Some(ticks / TICKS_PER_SECOND)
}

fn nth_number(words: &str, index: usize) -> Option<f64> {
    words.split_whitespace().nth(index)?.parse().ok()
}
