//! Runs the tools of the peers, and reads their logs.

use std::fs;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::Latency;

/// Runs `tool`, which must succeed, and returns its output.
pub(super) fn output(tool: &mut Command) -> Result<String> {
    let ended =
        tool.stdin(Stdio::null()).output().with_context(|| format!("cannot run {tool:?}"))?;
    let errors = String::from_utf8_lossy(&ended.stderr);
    ensure!(ended.status.success(), "{tool:?} failed: {errors}");
    Ok(String::from_utf8(ended.stdout)?)
}

/// Reads a log of h2load or pgbench. Both write a line for each request, with its microseconds in the third column.
pub(super) fn latencies(log: &Path) -> Result<Latency> {
    let mut latency = Latency::new();
    for line in fs::read_to_string(log)?.lines() {
        let micros = line.split_ascii_whitespace().nth(2).and_then(|it| it.parse().ok());
        let micros = micros.with_context(|| format!("no time in `{line}` of {}", log.display()))?;
        latency.record(Duration::from_micros(micros));
    }
    Ok(latency)
}
