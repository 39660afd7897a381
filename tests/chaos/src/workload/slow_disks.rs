//! Makes the syncs of running processes slow. It attaches `strace`, so it works for nodes and servers alike.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, geteuid, kill_process};

use crate::command::call;

/// The processes are fast again when this is dropped.
pub(super) struct SlowDisks {
    strace: Child,
    trace: PathBuf,
}

impl SlowDisks {
    /// Says why no disk can be slow, unless `strace` is installed and may attach to a process that is not its child.
    pub(super) fn obstacle() -> Option<String> {
        let scope = fs::read_to_string("/proc/sys/kernel/yama/ptrace_scope");
        if !geteuid().is_root() && scope.is_ok_and(|scope| scope.trim() != "0") {
            return Some("only root may attach strace".to_owned());
        }
        call("strace", ["--version"]).err()
    }

    /// Delays each sync of `pids` and of their children by `delay`. The trace is kept in `dir`.
    pub(super) fn begin(pids: &[u32], delay: Duration, dir: &Path) -> Result<Self> {
        let (mut strace, trace) = (Command::new("strace"), dir.join("syncs.txt"));
        fs::write(&trace, "")?;
        strace.args(["-f", "-e", "trace=fsync,fdatasync", "-e"]);
        strace.arg(format!("inject=fsync,fdatasync:delay_enter={}", delay.as_micros()));
        for pid in pids {
            // PostgreSQL syncs in its children.
            let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
            let family = format!("{pid} {}", children.unwrap_or_default());
            strace.args(family.split_whitespace().flat_map(|pid| ["-p", pid]));
        }
        strace.arg("-o").arg(&trace).stdin(Stdio::null()).stderr(Stdio::null());
        Ok(Self { strace: strace.spawn().context("start strace")?, trace })
    }

    /// Returns true if a sync was delayed.
    pub(super) fn end(self) -> Result<bool> {
        let trace = self.trace.clone();
        drop(self);
        Ok(fs::read_to_string(trace)?.contains("sync("))
    }
}

impl Drop for SlowDisks {
    fn drop(&mut self) {
        // On this signal it detaches. It has exited already if its processes have.
        let _ = kill_process(Pid::from_child(&self.strace), Signal::TERM);
        let _ = self.strace.wait();
    }
}
