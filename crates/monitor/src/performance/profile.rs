//! Starts a profile on all nodes, and collects what they have timed.

use std::time::Duration;

use catga_host::BoxFuture;
use catga_operator_api::performance::{Frame, LastProfile, Profile};
use catga_runtime::{Performance, Question};
use catga_vocabulary::{Fault, FaultCode};
use serde::{Deserialize, Serialize};

use super::{WAIT, millis};
use crate::Monitor;
use crate::answers::answered;

const START: Question = Question { name: "start-profile", bytes_max: 64, wait: WAIT };
const PROFILE: Question = Question { name: "profile", bytes_max: 256 << 10, wait: WAIT };

/// The most frames that a node reports: the busiest.
const FRAMES_MAX: usize = 500;

#[derive(Serialize, Deserialize)]
struct Start {
    id: u64,
    seconds: u64,
}

#[derive(Serialize, Deserialize)]
struct OfNode {
    id: u64,
    profile: Profile,
}

pub(super) fn answer(monitor: &Monitor) {
    monitor.answer(START, |monitor: Monitor, Start { id, seconds }| async move {
        let length = Duration::from_secs(seconds.min(LastProfile::SECONDS_MAX));
        Performance::of(monitor.node()).start_profile(id, length)
    });
    monitor.answer(PROFILE, |monitor: Monitor, (): ()| async move {
        let mut own = Performance::of(monitor.node()).profile()?;
        let node = monitor.node().name().to_string();
        own.frames.sort_by_key(|(_, _, times)| std::cmp::Reverse(times.busy));
        let frames = own.frames.iter().take(FRAMES_MAX).map(|(kind, name, times)| Frame {
            node: node.clone(),
            kind: (*kind).to_owned(),
            name: name.clone(),
            calls: times.calls,
            polls: times.polls,
            long_polls: times.long_polls,
            busy_ms: millis(times.busy),
            waiting_ms: millis(times.waiting),
            longest_ms: millis(times.longest),
        });
        let profile = Profile {
            age_ms: millis(own.age),
            seconds: own.length.as_secs(),
            is_running: own.age < own.length,
            frames: frames.collect(),
            nodes: vec![node],
        };
        Some(OfNode { id: own.id, profile })
    });
}

pub(super) async fn start(monitor: &Monitor, seconds: u64) -> Result<LastProfile, Fault> {
    if !gather(monitor).await.profile.is_some_and(|last| last.is_running) {
        let start = Start { id: monitor.node().host().random(), seconds };
        let (started, _): (Vec<bool>, _) = answered(monitor.ask_all(START, &start).await);
        if started.contains(&true) {
            return Ok(gather(monitor).await);
        }
    }
    Err(Fault::new(FaultCode::WrongState, "another profile is running; wait for its end"))
}

pub(super) fn gather(monitor: &Monitor) -> BoxFuture<'_, LastProfile> {
    Box::pin(async move {
        let (nodes, missing): (Vec<Option<OfNode>>, _) =
            answered(monitor.ask_all(PROFILE, &()).await);
        // A node that was cut off may have only an earlier one.
        let newest = nodes
            .iter()
            .flatten()
            .min_by(|one, other| one.profile.age_ms.total_cmp(&other.profile.age_ms));
        let newest = newest.map(|node| node.id);
        let mut profile: Option<Profile> = None;
        for node in nodes {
            match (node.filter(|node| Some(node.id) == newest), &mut profile) {
                (None, _) => {}
                (Some(first), None) => profile = Some(first.profile),
                (Some(OfNode { profile: mut part, .. }), Some(all)) => {
                    all.is_running |= part.is_running;
                    all.nodes.append(&mut part.nodes);
                    all.frames.append(&mut part.frames);
                }
            }
        }
        if let Some(profile) = &mut profile {
            profile.frames.sort_by(|one, other| other.busy_ms.total_cmp(&one.busy_ms));
        }
        LastProfile { profile, missing }
    })
}
