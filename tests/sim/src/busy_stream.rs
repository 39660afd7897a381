//! Sends concurrent commands to one stream. Each answer shows which state its command saw.

use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga_host::Host;
use fastrand::Rng;
use futures_util::future::join_all;

use crate::Violation;
use crate::background::BackgroundClient;
use crate::client::Endpoint;
use crate::invariants::{BusyStreamReplies, check_busy_stream, check_guard};
use crate::oracle::Oracle;

const STREAM: &str = "busy";
const GUARD: &str = "guard";

/// The maximum number of concurrent commands.
const BURST_MAX: usize = 12;

/// A command on the busy stream. The reply is the stream's event count, including the new event.
#[derive(Command, Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[command(name = "busy.act", reply = u64, error = Seen)]
pub(crate) enum BusyCommand {
    /// Adds an event.
    Add,
    /// Adds an event if the stream `guard` has exactly this many events.
    AddIf(u64),
    /// Adds an event to the stream `guard` alone.
    Disturb,
    /// Adds nothing. Returns the event count in a rejection that is not recorded.
    Look,
}

/// The number of events that a command has seen.
#[derive(Debug, PartialEq, Serialize, Deserialize, DomainError, thiserror::Error)]
#[rejection(transient)]
#[error("the stream has {0} events")]
pub(crate) struct Seen(u64);

#[derive(Event, Clone, Debug, Serialize, Deserialize)]
#[event(name = "busy.added", stream = Events, key = stream)]
pub(crate) struct Added {
    stream: String,
    /// The event count of the stream `guard` that this event's command required.
    guard: Option<u64>,
}

/// The number of events of a stream.
#[derive(Clone, Debug, Default)]
pub(crate) struct Events(u64);

#[aggregate(name = "busy")]
impl Events {
    fn added(&mut self, _event: &Added) {
        self.0 += 1;
    }
}

/// Counts the events of the stream `guard`, and the events recorded despite a failed condition on it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Guard {
    events: u64,
    pub(crate) ignored: u64,
}

#[projection(name = "busy-guard", version = 1)]
impl Guard {
    fn added(&mut self, event: &Added) {
        if event.stream == GUARD {
            self.events += 1;
        } else if event.guard.is_some_and(|seen| seen != self.events) {
            self.ignored += 1;
        }
    }
}

#[derive(Query, Clone, Debug, Serialize, Deserialize)]
#[query(name = "busy.get-guard", reply = Guard, level = Local)]
pub(crate) struct GetGuard;

#[derive(Debug)]
pub(crate) struct BusyStream {
    pub(crate) guard: View<Guard>,
}

#[service]
impl BusyStream {
    async fn act(&self, act: BusyCommand, tx: &mut Tx) -> Answer<u64, Seen> {
        if act == BusyCommand::Disturb {
            tx.append(Added { stream: GUARD.to_owned(), guard: None });
            return Ok(0);
        }
        let count = |events: Option<&Events>| events.map_or(0, |events| events.0);
        let stream = tx.open::<Events>(STREAM).await?;
        let seen = Seen(count(stream.state()));
        let guard = match act {
            BusyCommand::Look => return Err(seen.into()),
            BusyCommand::AddIf(expected) => {
                if count(tx.open::<Events>(GUARD).await?.state()) != expected {
                    return Err(seen.into());
                }
                Some(expected)
            }
            _ => None,
        };
        Ok(stream.emit(Added { stream: STREAM.to_owned(), guard })?.into_state().0)
    }

    async fn guard(&self, _query: GetGuard) -> Answer<Guard> {
        Ok(self.guard.read(|guard| *guard)?)
    }
}

/// Sends bursts of commands to the busy stream.
#[derive(Debug)]
pub(crate) struct BusyStreamClient {
    oracle: Arc<Oracle>,
    rng: Rng,
    answers: BusyStreamReplies,
}

impl BusyStreamClient {
    pub(crate) fn new(oracle: Arc<Oracle>, seed: u64) -> Self {
        Self { oracle, rng: Rng::with_seed(seed), answers: BusyStreamReplies::default() }
    }
}

impl BackgroundClient for BusyStreamClient {
    const NAME: &'static str = "busy-stream";

    /// Sends some commands at once, and checks their answers.
    async fn step(&mut self, node: &impl Endpoint, _host: &dyn Host) -> Result<(), Violation> {
        let guard = node.call(async move |node: Node| node.ask(GetGuard).await).await;
        let Some(Ok(guard)) = guard else { return Ok(()) };
        check_guard(&mut self.oracle.known.lock(), guard.ignored)?;
        let act = |rng: &mut Rng| match rng.u8(0..8) {
            0 => BusyCommand::Disturb,
            1..=3 => BusyCommand::AddIf(guard.events),
            4..=6 => BusyCommand::Look,
            _ => BusyCommand::Add,
        };
        let acts: Vec<_> = (0..self.rng.usize(1..=BURST_MAX)).map(|_| act(&mut self.rng)).collect();
        let deadline = Duration::from_millis(self.rng.u64(100..2_000));
        let answered = node.call(async move |node: Node| {
            let send = async |act| (act, node.send(act).deadline(deadline).await);
            join_all(acts.into_iter().map(send)).await
        });
        let Some(answered) = answered.await else { return Ok(()) };
        // Commands of one burst run in any order, so each is compared only with earlier bursts.
        let before = self.answers.most;
        for (act, answer) in answered {
            let seen = match answer {
                Ok(_) if act == BusyCommand::Disturb => continue,
                Ok(count) => Ok(count),
                Err(Failure::Domain(Seen(count))) => Err(count),
                Err(Failure::Fault(_)) => continue,
            };
            check_busy_stream(&mut self.oracle.known.lock(), &mut self.answers, before, seen)?;
        }
        Ok(())
    }

    /// Keeps this client's share of the load small.
    async fn pause(&mut self, host: &dyn Host) {
        host.sleep(Duration::from_millis(self.rng.u64(100..500))).await;
    }
}
