//! Refunds, whose types change between the releases without a new version. The first release knows only whole
//! refunds, so it would pay too much wherever it read a partial one in part.
//!
//! A request sends a job, which grants the refund. A subscriber and a later load of the aggregate each book its amount.
//!
//! | | first | second |
//! |---|---|---|
//! | `cents` in the request, its job, its reply and the event | none | optional |
//! | `memo` in the job and the event | written | retired |
//! | the event that explains a partial refund | none | new, also for the subscriber |
//!
//! A [careless] release renames `cents` without an alias, and must not start.

pub(crate) mod careless;
pub(crate) mod first;
pub(crate) mod second;

use std::sync::atomic::Ordering;
use std::time::Duration;

use catga::Builder;
use catga::prelude::*;

use super::releases::Release;
use super::world::World;
use crate::cluster::Endpoints;

const DEADLINE: Duration = Duration::from_secs(1);

/// Long enough that another release often runs a job.
const JOB_DELAY: Duration = Duration::from_millis(400);

const WHOLE_CENTS: u64 = 9_000;

/// The cents of the refund `ticket`, if it is partial.
pub(crate) fn partial_cents(ticket: u64) -> Option<u64> {
    (!ticket.is_multiple_of(3)).then_some(1 + ticket % 500)
}

/// The cents that the client of `ticket` asks for.
pub(crate) fn asked_cents(ticket: u64) -> u64 {
    partial_cents(ticket).unwrap_or(WHOLE_CENTS)
}

/// What has read the amount of a refund.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Reader {
    Load,
    Subscriber,
    /// The same subscriber, from the event that only the second release has.
    Explanation,
}

#[derive(Clone, Copy, Debug, Event, Serialize, Deserialize)]
#[event(name = "refund.booked", stream = Book, key = ticket)]
pub(crate) struct Booked {
    pub(crate) ticket: u64,
    pub(crate) reader: Reader,
    pub(crate) cents: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Book;

#[aggregate(name = "refund-book")]
impl Book {
    fn booked(&mut self, _event: &Booked) {}
}

/// The job that loads a refund.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "refund.settle")]
struct Settle {
    ticket: u64,
}

pub(super) fn add_to(builder: Builder, world: &World, release: Release) -> Builder {
    let builder = builder.shared_by_tenants::<Book>();
    if world.is_release_careless.load(Ordering::Relaxed) {
        return careless::add_to(builder);
    }
    match release {
        Release::First => first::add_to(builder),
        Release::Second => second::add_to(builder),
    }
}

/// Asks for the refund `ticket` under one key, until a node answers. Returns the cents in the reply, if it has them.
pub(crate) async fn ask(ticket: u64, nodes: Endpoints<'_>) -> Option<u64> {
    let attempt = move |node: Node, release| async move {
        let (key, cents) = (ticket.to_string(), partial_cents(ticket));
        match release {
            Release::First if cents.is_some() => None,
            Release::First => {
                let request = first::Refund { ticket, is_job: false, memo: None };
                node.send(request).key(key).deadline(DEADLINE).await.ok().map(|_| None)
            }
            Release::Second => {
                let request = second::Refund { ticket, is_job: false, cents };
                node.send(request).key(key).deadline(DEADLINE).await.ok().map(|reply| reply.cents)
            }
        }
    };
    nodes.retry(attempt).await
}
