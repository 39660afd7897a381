//! Meters, whose readings the clients append directly. Each retries under one key, at any node, until it has an answer.

use std::time::Duration;

use catga::FaultCode;
use catga::history::Offset;
use catga::prelude::*;
use catga_vocabulary::Outcome;
use fastrand::Rng;

use super::history::{Happened, History};
use crate::cluster::Endpoints;

const METERS: u64 = 2;

const DEADLINE: Duration = Duration::from_secs(1);

#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "meter.read", stream = Meter, key = meter)]
pub(crate) struct Reading {
    pub(crate) meter: u64,
    /// Names the append.
    pub(crate) token: u64,
    /// Its place in the append.
    pub(crate) part: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Meter;

#[aggregate(name = "meter")]
impl Meter {
    fn read(&mut self, _event: &Reading) {}
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Append {
    pub(crate) meter: u64,
    pub(crate) token: u64,
    pub(crate) parts: u64,
    pub(crate) expected: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendAnswer {
    Appended { offset: Offset, version: u64 },
    WrongVersion,
}

/// The version of a meter's stream at the end of `history`.
pub(crate) fn version_of(history: &History, meter: u64) -> u64 {
    let is_of_it = |what: &&Happened| matches!(what, Happened::Read(it) if it.meter == meter);
    history.events().filter(is_of_it).count() as u64
}

impl Append {
    /// Most appends expect the version that their stream has now.
    pub(crate) fn draw(token: u64, history: &History, rng: &mut Rng) -> Self {
        let meter = rng.u64(..METERS);
        let expected = match rng.u8(0..8) {
            0 | 1 => None,
            2 => Some(u64::from(u32::MAX)),
            _ => Some(version_of(history, meter)),
        };
        Self { meter, token, parts: rng.u64(1..=3), expected }
    }

    pub(crate) async fn send(self, nodes: Endpoints<'_>) -> AppendAnswer {
        nodes.retry(|node, _| self.attempt(node)).await
    }

    async fn attempt(self, node: Node) -> Option<AppendAnswer> {
        let Self { meter, token, parts, expected } = self;
        let mut append = node.append((0..parts).map(|part| Reading { meter, token, part }));
        if let Some(version) = expected {
            append = append.expect(version);
        }
        match append.key(token.to_string()).deadline(DEADLINE).await {
            Ok(it) => {
                Some(AppendAnswer::Appended { offset: it.position.offset, version: it.version })
            }
            Err(fault) if fault.outcome() == Outcome::Unknown => None,
            Err(fault) => {
                (fault.code() == FaultCode::WrongVersion).then_some(AppendAnswer::WrongVersion)
            }
        }
    }
}
