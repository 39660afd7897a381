//! Starts a profile on all nodes, and collects what they have timed.

use std::time::Duration;

use catga_host::BoxFuture;
use catga_runtime::{Performance, Question};
use catga_vocabulary::{Fault, FaultCode};
use serde::{Deserialize, Serialize};

use super::{WAIT, millis};
use crate::answers::answered;
use crate::{MissingNode, Monitor};

const START: Question = Question { name: "start-profile", bytes_max: 64, wait: WAIT };
const PROFILE: Question = Question { name: "profile", bytes_max: 256 << 10, wait: WAIT };

/// The most frames that a node reports: the busiest.
const FRAMES_MAX: usize = 500;

/// The running or the last profile. It has only the names that the program declares, so viewers get all of it.
#[derive(Debug, Serialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaLastProfile))]
pub struct LastProfile {
    /// Null if no node has recorded one since its start.
    pub(super) profile: Option<Profile>,
    missing: Vec<MissingNode>,
}

#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaProfile))]
#[serde(rename_all = "camelCase")]
pub(super) struct Profile {
    /// The time since its start.
    pub(super) age_ms: f64,
    /// How long it records.
    pub(super) seconds: u64,
    is_running: bool,
    /// The nodes that record it.
    nodes: Vec<String>,
    /// The busiest first.
    pub(super) frames: Vec<Frame>,
}

/// What one handler, subscriber, saga or fold did on one node.
#[derive(Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schemas", derive(utoipa::ToSchema), schema(as = CatgaProfileFrame))]
#[serde(rename_all = "camelCase")]
pub(super) struct Frame {
    node: String,
    /// `command`, `query`, `saga`, `subscriber`, `outbox`, `projection` or `table`.
    pub(super) kind: String,
    pub(super) name: String,
    pub(super) calls: u64,
    pub(super) polls: u64,
    /// The polls of over 10 ms.
    pub(super) long_polls: u64,
    /// The time within polls, for which it held a thread.
    busy_ms: f64,
    /// The time between polls.
    waiting_ms: f64,
    /// The longest poll.
    pub(super) longest_ms: f64,
}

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
    if !LastProfile::of(monitor).await.profile.is_some_and(|it| it.is_running) {
        let start = Start { id: monitor.node().host().random(), seconds };
        let (started, _): (Vec<bool>, _) = answered(monitor.ask_all(START, &start).await);
        if started.contains(&true) {
            return Ok(LastProfile::of(monitor).await);
        }
    }
    Err(Fault::new(FaultCode::WrongState, "another profile is running; wait for its end"))
}

impl LastProfile {
    /// The length of the longest profile.
    pub const SECONDS_MAX: u64 = 30;

    pub(super) fn of(monitor: &Monitor) -> BoxFuture<'_, Self> {
        Box::pin(async move {
            let (nodes, missing): (Vec<Option<OfNode>>, _) =
                answered(monitor.ask_all(PROFILE, &()).await);
            // A node that was cut off may have only an earlier one.
            let newest = nodes
                .iter()
                .flatten()
                .min_by(|one, other| one.profile.age_ms.total_cmp(&other.profile.age_ms));
            let newest = newest.map(|it| it.id);
            let mut profile: Option<Profile> = None;
            for node in nodes {
                match (node.filter(|it| Some(it.id) == newest), &mut profile) {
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
            Self { profile, missing }
        })
    }
}
