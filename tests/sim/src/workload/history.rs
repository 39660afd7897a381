//! The model's copy of the history. It is taken from the effects as the engines count them, so it depends on no file and
//! no reader of a node, and forgets nothing.

use std::collections::BTreeMap;

use catga::failures::{DeliveryFailed, SendFailed};
use catga::history::Offset;
use catga::{Message, RecordedEvent};
use catga_vocabulary::NewEvent;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::accounts::{Changed, Earned, Tallied};
use super::charges::ChargeStepped;
use super::exports::reactions::Reacted;
use super::exports::{Order, Progress, Progressed};
use super::fulfilment::messages::Recorded;
use super::leases::Printed;
use super::lockers::Used;
use super::meters::Reading;
use super::names::Toggled;
use super::parcels::{Arrived, Departed, Handled, Move};
use super::refunds::Booked;
use super::refunds::second::{Explained, Granted};
use super::releases::{first, second};
use super::renewals::RenewalStepped;

/// An event of the workload.
#[derive(Clone, Debug)]
pub(crate) enum Happened {
    Changed(Changed),
    Earned(Earned),
    Tallied(Tallied),
    Toggled(Toggled),
    /// A payment, in either version.
    Paid {
        wallet: u64,
        token: u64,
        cents: i64,
        is_upcast: bool,
    },
    Recorded(Recorded),
    Printed,
    Read(Reading),
    Moved(Move),
    Handled(Handled),
    Progressed(Progressed),
    Reacted(Reacted),
    ChargeStepped(ChargeStepped),
    RenewalStepped(RenewalStepped),
    Used(Used),
    /// A refund, as either release has recorded it.
    Granted {
        ticket: u64,
        cents: Option<u64>,
        has_memo: bool,
    },
    Explained,
    Booked(Booked),
}

/// An event by which Catga reports a last failure.
#[derive(Clone, Debug)]
pub(crate) enum FailureEvent {
    Delivery(DeliveryFailed),
    Send(SendFailed),
}

impl FailureEvent {
    /// Names the failed work.
    pub(crate) fn id(&self) -> String {
        match self {
            Self::Delivery(failed) => failed.letter_id(),
            Self::Send(failed) => failed.letter_id(),
        }
    }

    fn decode(event: &NewEvent) -> Option<Self> {
        fn payload<E: DeserializeOwned>(event: &NewEvent) -> E {
            serde_json::from_slice(&event.payload).expect("a failure event is JSON")
        }
        match &*event.name {
            DeliveryFailed::NAME => Some(Self::Delivery(payload(event))),
            SendFailed::NAME => Some(Self::Send(payload(event))),
            _ => None,
        }
    }
}

/// An event at its place.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    pub(crate) offset: Offset,
    pub(crate) event: NewEvent,
    pub(crate) what: Happened,
}

impl Entry {
    pub(crate) fn is(&self, shown: &RecordedEvent) -> bool {
        let Self { offset, event, .. } = self;
        (shown.meta.position.offset, &shown.meta.stream) == (*offset, &event.stream)
            && (&*shown.name, &shown.payload) == (&*event.name, &event.payload)
    }
}

/// The events of one effect.
#[derive(Debug)]
struct Effect {
    entries: Vec<Entry>,
    failures: Vec<FailureEvent>,
}

/// The events of the workload and the failure events, by the offset of their effect.
#[derive(Debug, Default)]
pub(crate) struct History(BTreeMap<Offset, Effect>);

impl History {
    /// Adds an effect, unless another node has counted it before.
    pub(crate) fn add(&mut self, offset: Offset, events: &[NewEvent]) {
        let entry = |event: &NewEvent| {
            decode(event).map(|what| Entry { offset, event: event.clone(), what })
        };
        self.0.entry(offset).or_insert_with(|| Effect {
            entries: events.iter().filter_map(entry).collect(),
            failures: events.iter().filter_map(FailureEvent::decode).collect(),
        });
    }

    /// Removes the effects after `offset`, as a restore does.
    pub(crate) fn rewind(&mut self, offset: Offset) {
        self.0.retain(|at, _| *at <= offset);
    }

    pub(crate) fn last_offset(&self) -> Offset {
        self.0.last_key_value().map_or(Offset::ZERO, |(offset, _)| *offset)
    }

    pub(crate) fn entries(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.0.values().flat_map(|effect| &effect.entries)
    }

    pub(crate) fn failures(&self) -> impl Iterator<Item = (Offset, &FailureEvent)> {
        self.0
            .iter()
            .flat_map(|(offset, effect)| effect.failures.iter().map(|failure| (*offset, failure)))
    }

    /// The orders of exports.
    pub(crate) fn orders(&self) -> impl Iterator<Item = (Offset, Order)> {
        self.entries().filter_map(|entry| match entry.what {
            Happened::Progressed(Progressed { progress: Progress::Ordered(order), .. }) => {
                Some((entry.offset, order))
            }
            _ => None,
        })
    }

    pub(crate) fn events(&self) -> impl Iterator<Item = &Happened> {
        self.entries().map(|entry| &entry.what)
    }

    pub(crate) fn changes(&self) -> impl Iterator<Item = &Changed> {
        self.events().filter_map(|what| match what {
            Happened::Changed(changed) => Some(changed),
            _ => None,
        })
    }

    /// The events of the lockers.
    pub(crate) fn uses(&self) -> impl Iterator<Item = &Used> {
        self.events().filter_map(|what| match what {
            Happened::Used(used) => Some(used),
            _ => None,
        })
    }

    /// The events of the fulfilment.
    pub(crate) fn facts(&self) -> Vec<Recorded> {
        let facts = self.events().filter_map(|what| match what {
            Happened::Recorded(recorded) => Some(recorded.clone()),
            _ => None,
        });
        facts.collect()
    }
}

/// The fields that a granted refund has in either release.
#[derive(Deserialize)]
struct AnyGranted {
    ticket: u64,
    cents: Option<u64>,
    memo: Option<String>,
}

/// Returns `None` for an event of Catga itself.
fn decode(event: &NewEvent) -> Option<Happened> {
    fn payload<E: DeserializeOwned>(event: &NewEvent) -> E {
        <catga::MessagePack as catga_vocabulary::Format>::decode(&event.payload)
            .expect("an event has the schema of its name")
    }
    Some(match (&*event.name, event.schema) {
        (Changed::NAME, _) => Happened::Changed(payload(event)),
        (Earned::NAME, _) => Happened::Earned(payload(event)),
        (Tallied::NAME, _) => Happened::Tallied(payload(event)),
        (Toggled::NAME, _) => Happened::Toggled(payload(event)),
        (Recorded::NAME, _) => Happened::Recorded(payload(event)),
        (Printed::NAME, _) => Happened::Printed,
        (Reading::NAME, _) => Happened::Read(payload(event)),
        (Arrived::NAME, _) => Happened::Moved(payload::<Arrived>(event).moved),
        (Departed::NAME, _) => Happened::Moved(payload::<Departed>(event).moved),
        (Handled::NAME, _) => Happened::Handled(payload(event)),
        (Progressed::NAME, _) => Happened::Progressed(payload(event)),
        (Reacted::NAME, _) => Happened::Reacted(payload(event)),
        (RenewalStepped::NAME, _) => Happened::RenewalStepped(payload(event)),
        (ChargeStepped::NAME, _) => Happened::ChargeStepped(payload(event)),
        (Used::NAME, _) => Happened::Used(payload(event)),
        (Granted::NAME, _) => {
            let AnyGranted { ticket, cents, memo } = payload(event);
            Happened::Granted { ticket, cents, has_memo: memo.is_some() }
        }
        (Explained::NAME, _) => Happened::Explained,
        (Booked::NAME, _) => Happened::Booked(payload(event)),
        (first::Paid::NAME, first::Paid::VERSION) => {
            let first::Paid { wallet, token, amount } = payload(event);
            Happened::Paid { wallet, token, cents: amount * 100, is_upcast: true }
        }
        (second::Paid::NAME, _) => {
            let second::Paid { wallet, token, amount } = payload(event);
            Happened::Paid { wallet, token, cents: amount, is_upcast: false }
        }
        _ => return None,
    })
}
