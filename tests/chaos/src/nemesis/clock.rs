use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use fastrand::Rng;

use super::liveness::{check_alive, wait_until_alive};
use super::{FaultOutcome, Target, drawn, names};
use crate::cluster::Cluster;

/// Paths of libfaketime, which changes the wall clock of a process.
const LIBRARIES: [&str; 4] = [
    "/usr/lib/x86_64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib/aarch64-linux-gnu/faketime/libfaketimeMT.so.1",
    "/usr/lib64/faketime/libfaketimeMT.so.1",
    "/usr/lib/faketime/libfaketimeMT.so.1",
];

/// Restarts a node with a wall clock that jumps forwards and backwards by up to an hour.
pub(super) async fn inject(cluster: &Cluster, rng: &mut Rng) -> Result<FaultOutcome> {
    let (pause, times) = (drawn(rng, 1_000, 3_000), rng.usize(1..=4));
    let jumps: Vec<_> = (0..times).map(|_| rng.i64(-3_600..=3_600)).collect();
    let victims = Target::Any.choose(cluster, rng).await;
    let Some(library) = LIBRARIES.into_iter().find(|path| Path::new(path).exists()) else {
        return Ok(FaultOutcome::Skipped("libfaketime is not installed".to_owned()));
    };
    let mut held = cluster.hold_all(&victims).await;
    for (node, victim) in held.iter_mut().zip(&victims) {
        let clock = node.server.options().log.with_extension("clock");
        let set = |seconds: i64| {
            let written = fs::write(&clock, format!("{seconds:+}\n"));
            written.with_context(|| format!("write {}", clock.display()))
        };
        set(0)?;
        node.restart_by([
            "env".to_owned(),
            format!("LD_PRELOAD={library}"),
            format!("FAKETIME_TIMESTAMP_FILE={}", clock.display()),
            // The file is read each second; the monotonic clock and the times of files stay real.
            "FAKETIME_CACHE_DURATION=1".to_owned(),
            "FAKETIME_DONT_FAKE_MONOTONIC=1".to_owned(),
            "NO_FAKE_STAT=1".to_owned(),
        ])?;
        wait_until_alive(cluster, node, *victim).await?;
        for seconds in &jumps {
            set(*seconds)?;
            check_alive(cluster, node, *victim, pause).await?;
        }
        node.restart()?;
    }
    Ok(FaultOutcome::Installed(format!("the clock of {} was off by {jumps:?} s", names(&victims))))
}
