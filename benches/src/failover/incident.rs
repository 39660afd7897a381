use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use rustix::process::Signal;

use super::writers::Writers;
use crate::process_cluster::ProcessCluster;

/// Effect of an incident.
#[derive(Clone, Copy, Debug)]
pub(super) struct IncidentEffect {
    /// Time without acknowledgements.
    pub(super) took: Duration,
    /// Failed requests that had been sent.
    pub(super) failed: u64,
}

/// Fault of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Incident {
    /// SIGKILL: its connections close.
    Kill,
    /// SIGSTOP: its connections stay open.
    Stop,
    /// SIGTERM: it drains.
    Drain,
}

impl Incident {
    pub(super) fn case(self) -> &'static str {
        match self {
            Self::Kill => "kill/first-ack",
            Self::Stop => "stop/first-ack",
            Self::Drain => "drain/first-ack",
        }
    }

    /// Injects the fault at `leader` and repairs it.
    pub(super) fn inject(
        self,
        cluster: &mut ProcessCluster,
        leader: usize,
        writers: &Writers,
    ) -> Result<IncidentEffect> {
        let (start, failed) = (Instant::now(), writers.failed());
        let (took, failed_by_then) = match self {
            Self::Kill => {
                cluster.node(leader).signal(Signal::KILL)?;
                let took = writers.first_after(start, leader)?;
                (took, writers.failed())
            }
            Self::Stop => {
                cluster.node(leader).signal(Signal::STOP)?;
                let took = writers.first_after(start, leader);
                cluster.node(leader).signal(Signal::CONT)?;
                (took?, writers.failed())
            }
            Self::Drain => {
                cluster.node(leader).signal(Signal::TERM)?;
                let end = cluster.node(leader).ended()?;
                anyhow::ensure!(end.success(), "a node that was asked to end ended with {end}");
                // Requests sent before its end may still be answered.
                thread::sleep(Duration::from_millis(100));
                (writers.longest_pause(start), writers.failed())
            }
        };
        if self != Self::Stop {
            cluster.restart(leader)?;
        }
        Ok(IncidentEffect { took, failed: failed_by_then - failed })
    }
}
