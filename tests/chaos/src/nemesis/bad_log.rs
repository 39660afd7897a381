use std::fs::{File, OpenOptions};
use std::io::{ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use anyhow::{Context, Result, anyhow};
use fastrand::Rng;
use rustix::fs::OFlags;

use super::liveness::{check_alive, wait_until_alive};
use super::{FaultOutcome, Nemesis, Target, drawn, names};
use crate::cluster::Cluster;
use crate::command::call;

/// Restarts a node with request logging and a log output that cannot be written, or a pipe that no
/// process reads. Logging must never fail or delay a request.
pub(super) async fn inject(cluster: &Cluster, rng: &mut Rng, how: Nemesis) -> Result<FaultOutcome> {
    let lasts = drawn(rng, 2_000, 8_000);
    let victims = Target::Any.choose(cluster, rng).await;
    let mut held = cluster.hold_all(&victims).await;
    for (node, victim) in held.iter_mut().zip(&victims) {
        let (log, _reader) = match how {
            // Each write fails with ENOSPC (full(4)).
            Nemesis::UnwritableLog => ("/dev/full".to_owned(), None),
            _ => {
                let pipe = node.server.options().log.with_extension("pipe");
                let reader = open_pipe(&pipe)?;
                (pipe.display().to_string(), Some(reader))
            }
        };
        let script = "log=$1; shift; exec \"$@\" 2>\"$log\"";
        node.restart_by(["env", "RUST_LOG=info", "sh", "-c", script, "sh", &log])?;
        wait_until_alive(cluster, node, *victim).await?;
        check_alive(cluster, node, *victim, lasts).await?;
        node.restart()?;
    }
    let what = match how {
        Nemesis::UnwritableLog => "could not be written",
        _ => "was not read",
    };
    Ok(FaultOutcome::Installed(format!("the log of {} {what} for {lasts:?}", names(&victims))))
}

/// Opens a full pipe with a reader that never reads.
fn open_pipe(path: &Path) -> Result<File> {
    // An earlier fault may have created it.
    if !path.exists() {
        call("mkfifo", [path]).map_err(|why| anyhow!(why))?;
    }
    // Opening for reading and writing does not block (fifo(7)).
    let mut options = OpenOptions::new();
    options.read(true).write(true).custom_flags(OFlags::NONBLOCK.bits().cast_signed());
    let mut pipe = options.open(path).with_context(|| format!("open {}", path.display()))?;
    loop {
        match pipe.write(&[b'\n'; 4096]) {
            Ok(_) => {}
            Err(error) if error.kind() == ErrorKind::WouldBlock => return Ok(pipe),
            Err(error) => return Err(error).context("fill a pipe"),
        }
    }
}
