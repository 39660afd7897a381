use std::time::Duration;

use catga_journal::Journal;
use catga_testkit::VirtualHost;
use catga_testkit::disk::{Call, Fault};
use fastrand::Rng;

use crate::single_node::JournalHandle;
use crate::{Coverage, Invariant, Violation, tuning::Tuning};

/// How a process ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ProcessEnd {
    PowerCut,
    Kill,
    Stop,
}

impl ProcessEnd {
    pub(crate) fn draw(rng: &mut Rng) -> Self {
        match rng.u8(0..10) {
            0..=5 => Self::PowerCut,
            6..=7 => Self::Kill,
            _ => Self::Stop,
        }
    }
}

/// Injects random faults until the process is due to end.
///
/// # Errors
/// If the journal stops although no disk call failed. A full disk may only delay it.
pub(crate) async fn inject_faults(
    host: &VirtualHost,
    handle: &JournalHandle,
    tuning: &Tuning,
    rng: &mut Rng,
    coverage: &mut Coverage,
) -> Result<(), Violation> {
    let disk = host.disk();
    let faults = disk.counts().faults;
    let until = catga_host::Host::now(host) + tuning.run_time.mul_f64(rng.f64());
    while catga_host::Host::now(host) < until {
        match rng.u8(0..12) {
            1 => {
                coverage.full_disks += 1;
                disk.set_capacity(disk.used_bytes() + rng.u64(0..8192));
                host.advance(Duration::from_millis(rng.u64(1..300))).await;
                disk.set_capacity(u64::MAX >> 16);
            }
            2 => {
                coverage.slow_disks += 1;
                let slow = Duration::from_millis(rng.u64(20..200));
                disk.set_sync_time(slow / 2..=slow);
                host.advance(slow * 2).await;
                disk.set_sync_time(tuning.sync_time.clone());
            }
            3 if rng.u8(0..4) == 0 => {
                // A failed sync stops the node.
                disk.fail(Fault::of(Call::Sync).nth(rng.u64(1..20)));
            }
            _ => {}
        }
        host.advance(Duration::from_millis(rng.u64(1..60))).await;
        if let Some(fault) = handle.failure()
            && disk.counts().faults == faults
        {
            return Err(Invariant::Liveness.broken(format!("the journal stopped: {fault}")));
        }
    }
    Ok(())
}
