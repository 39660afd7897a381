//! Work that a later step needs, done early on the cores that other steps leave idle.

use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result};

/// A program that runs until it ends or this is dropped. The later step runs it again, and reports its errors.
#[derive(Debug)]
pub(super) struct Background(Child);

impl Background {
    pub(super) fn start(mut command: Command) -> Result<Self> {
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
        command.spawn().map(Self).with_context(|| format!("cannot start {command:?}"))
    }
}

impl Drop for Background {
    fn drop(&mut self) {
        // It has usually ended.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
