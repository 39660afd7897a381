use std::fs::File;
use std::process::Command;

use anyhow::Result;
use serde_json::Value;
use tempfile::TempDir;

use crate::Port;
use crate::http::{get, post_json};
use crate::process::Process;

/// A process of an example that serves HTTP, in a directory of its own. It stops on drop.
#[derive(Debug)]
pub struct Example {
    _process: Process,
    port: Port,
    _dir: TempDir,
}

impl Example {
    /// The admin token of each example.
    pub const TOKEN: &str = "the-token-of-an-example";

    /// Runs `words` as `env` does: variables as `NAME=value`, then the program and its arguments. `{port}` in them is
    /// its port. Waits until it is ready.
    ///
    /// # Errors
    /// With the log of a program that does not start.
    pub fn start(words: &[&str]) -> Result<Self> {
        let (port, dir) = (Port::reserve()?, tempfile::tempdir()?);
        let (number, log) = (port.number(), dir.path().join("log"));
        let mut command = Command::new("env");
        command.args(["-i", "BIND=127.0.0.1", "DATA_DIR=data", "RUST_LOG=warn"]);
        command.args([format!("PORT={number}"), format!("ADMIN_TOKEN={}", Self::TOKEN)]);
        command.args(words.iter().map(|word| word.replace("{port}", &number.to_string())));
        let mut process = Process::start(&command, dir.path(), File::create(&log)?, None)?;
        process.wait_until("the example", &log, || get(number, "/readyz").ok())?;
        Ok(Self { _process: process, port, _dir: dir })
    }

    /// Its port of 127.0.0.1.
    pub fn port(&self) -> u16 {
        self.port.number()
    }

    /// Sends `body`, and returns the reply.
    ///
    /// # Errors
    /// With a response that is no success.
    pub fn post(&self, path: &str, authorization: Option<&str>, body: &Value) -> Result<Value> {
        Ok(serde_json::from_str(&post_json(self.port(), path, authorization, &body.to_string())?)?)
    }
}
