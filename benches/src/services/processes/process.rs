//! The process of a node, as its parent controls and measures it.

use std::io::{BufRead, BufReader, Write};
use std::process::{Command, Stdio};

use anyhow::{Context, Result};
use harness::{OwnedChild, Stat};
use rustix::process::{Pid, Signal, kill_process};

use super::node::{SHUT_DOWN, Settings, Status};

/// It is killed when dropped.
pub(crate) struct Process(OwnedChild);

/// What a process has used since its start.
pub(crate) struct Usage {
    pub(crate) cpu_seconds: f64,
    pub(crate) written_bytes: f64,
}

impl Process {
    pub(crate) fn spawn(settings: &Settings) -> Result<Self> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["accounts", &serde_json::to_string(settings)?]);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        Ok(Self(OwnedChild(command.spawn().context("cannot start a node")?)))
    }

    pub(crate) fn id(&self) -> u32 {
        self.0.0.id()
    }

    /// Blocks until the node has started.
    pub(crate) fn is_leader(&mut self) -> Result<bool> {
        Ok(self.ask("")?.is_leader)
    }

    pub(crate) fn shut_down(&mut self) -> Result<()> {
        self.ask(SHUT_DOWN).map(drop)
    }

    pub(crate) fn signal(&self, signal: Signal) -> Result<()> {
        Ok(kill_process(Pid::from_child(&self.0.0), signal)?)
    }

    pub(crate) fn usage(&mut self) -> Result<Usage> {
        let written_bytes = self.ask("")?.written_bytes as f64;
        Ok(Usage { cpu_seconds: Stat::of(self.id())?.seconds, written_bytes })
    }

    fn ask(&mut self, line: &str) -> Result<Status> {
        let (child, mut answer) = (&mut self.0.0, String::new());
        writeln!(child.stdin.as_mut().expect("it is a pipe"), "{line}")?;
        BufReader::new(child.stdout.as_mut().expect("it is a pipe")).read_line(&mut answer)?;
        serde_json::from_str(&answer).context("a node has ended")
    }
}
