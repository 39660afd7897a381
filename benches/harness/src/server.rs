//! Servers of other software.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, fs};

use anyhow::{Context, Result, ensure};

use crate::OwnedChild;

/// A server in a child process, which is killed when dropped.
#[derive(Debug)]
pub struct ExternalServer {
    process: OwnedChild,
    log: PathBuf,
}

/// Returns the path of the program, if it is installed.
pub fn program(name: &str) -> Option<PathBuf> {
    let path = env::var_os("PATH").unwrap_or_default();
    // Servers may be outside the path.
    let folders = env::split_paths(&path).chain(["/usr/sbin".into(), "/sbin".into()]);
    folders.map(|folder| folder.join(name)).find(|program| program.is_file())
}

impl ExternalServer {
    /// Starts the server with its output in `log`.
    pub fn start(command: &mut Command, log: &Path) -> Result<Self> {
        let output = File::create(log)?;
        command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output);
        let process = command.spawn().with_context(|| format!("cannot start {command:?}"))?;
        Ok(Self { process: OwnedChild(process), log: log.to_owned() })
    }

    /// The id of its process.
    pub fn id(&self) -> u32 {
        self.process.0.id()
    }

    /// Returns the output.
    fn output(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }
}

/// Retries until there is an answer.
pub async fn wait_until<T>(
    servers: &[ExternalServer],
    what: &str,
    mut ask: impl AsyncFnMut() -> Result<T>,
) -> Result<T> {
    let start = Instant::now();
    loop {
        match ask().await {
            Ok(answer) => return Ok(answer),
            Err(error) => {
                let output = servers.iter().map(ExternalServer::output).collect::<String>();
                let in_time = start.elapsed() < Duration::from_secs(20);
                ensure!(in_time, "timed out waiting until {what}: {error:#}\n{output}");
            }
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
