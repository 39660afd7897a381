//! Runs the commands of an operator, and writes them with their output to `commands.log`.

use std::env;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context, Result};
use catga_crash_test::harness::violation;
use serde::de::DeserializeOwned;
use tokio::process::Command;

use super::PATIENCE;

/// A command inherits no other variables, since one such as `PGHOSTADDR` would send it to a server of the developer.
const INHERITED: [&str; 3] = ["PATH", "LD_LIBRARY_PATH", "TMPDIR"];

/// Names and values of environment variables.
pub(super) type Variables = Vec<(&'static str, String)>;

/// A program with a command line. It runs in the directory of the drill.
pub(super) struct Tool {
    program: PathBuf,
    dir: PathBuf,
    variables: Variables,
}

impl Tool {
    pub(super) fn new(program: &Path, dir: &Path, variables: Variables) -> Self {
        Self { program: program.to_owned(), dir: dir.to_owned(), variables }
    }

    /// Runs a command that may fail. Returns its standard output, or all of its output if it fails.
    pub(super) async fn attempt(&self, words: &[&str]) -> Result<Result<String, String>> {
        let mut command = Command::new(&self.program);
        command.args(words).current_dir(&self.dir).stdin(Stdio::null()).kill_on_drop(true);
        command.env_clear();
        for name in INHERITED {
            if let Some(value) = env::var_os(name) {
                command.env(name, value);
            }
        }
        command.envs(self.variables.iter().cloned());

        let name = self.program.file_name().unwrap_or_default();
        let line = format!("{} {}", name.display(), words.join(" "));
        let limit = PATIENCE.limit();
        let Ok(ended) = tokio::time::timeout(limit, command.output()).await else {
            return Err(violation(format!("`{line}` has not ended within {limit:?}")));
        };
        let ended = ended.with_context(|| format!("start {}", self.program.display()))?;
        let output = String::from_utf8_lossy(&ended.stdout).into_owned();
        let errors = String::from_utf8_lossy(&ended.stderr);

        let path = self.dir.join("commands.log");
        let log = OpenOptions::new().append(true).create(true).open(&path);
        log.and_then(|mut log| writeln!(log, "$ {line}\n{output}{errors}"))
            .with_context(|| format!("write {}", path.display()))?;
        if ended.status.success() {
            return Ok(Ok(output));
        }
        Ok(Err(format!("{output}{errors}").trim().to_owned()))
    }

    /// Runs a command that the manual says will work. Returns its standard output.
    pub(super) async fn run(&self, words: &[&str]) -> Result<String> {
        let ended = self.attempt(words).await?;
        ended.map_err(|why| violation(format!("`{}` has failed: {why}", words.join(" "))))
    }

    /// Does the same as [`run`](Self::run) with `-o json`, and decodes the output.
    pub(super) async fn read<T: DeserializeOwned>(&self, words: &[&str]) -> Result<T> {
        let output = self.run(&[words, &["-o", "json"]].concat()).await?;
        serde_json::from_str(&output).map_err(|error| {
            violation(format!("cannot decode the output of `{}`: {error}", words.join(" ")))
        })
    }
}
