use std::net::{SocketAddr, TcpStream};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use std::{env, thread};

use anyhow::{Context, Result, ensure};
use harness::{OwnedChild, resident_mb};

use super::Subject;

/// A server in a child process, which is killed when dropped.
pub(super) struct ServerProcess {
    pub(super) subject: Subject,
    pub(super) address: SocketAddr,
    process: OwnedChild,
}

impl ServerProcess {
    /// Starts the server and waits until it accepts connections.
    pub(super) fn start(subject: Subject) -> Result<Self> {
        let address = SocketAddr::from(([127, 0, 0, 1], catga_fleet::free_port(1)));
        let process = Command::new(env::current_exe()?)
            .args(["serve", subject.name()])
            .env("PORT", address.port().to_string())
            .stdin(Stdio::piped())
            .spawn()
            .context("cannot start a server")?;
        let child = Self { subject, address, process: OwnedChild(process) };
        let start = Instant::now();
        while TcpStream::connect(address).is_err() {
            ensure!(
                start.elapsed() < Duration::from_secs(10),
                "the {} server does not listen at {address}",
                subject.name()
            );
            thread::sleep(Duration::from_millis(5));
        }
        Ok(child)
    }

    pub(super) fn resident_mb(&self) -> Result<f64> {
        resident_mb(self.process.0.id())
    }
}

/// Returns the address chosen by the parent.
pub(super) fn port() -> Result<u16> {
    let port = env::var("PORT").context("PORT is not set")?;
    port.parse().with_context(|| format!("PORT is no port: {port}"))
}
