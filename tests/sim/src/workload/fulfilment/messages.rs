//! Each command with a `Tx` records a [`Fact`], from which the invariants are checked.

use catga::prelude::*;

/// The pieces in stock at the start.
pub(crate) const STOCK: i64 = 1_000;

/// Repeated, it is the text of a label.
pub(crate) const LABEL: &str = "this side up, ";

#[derive(Clone, Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(crate) enum Rejected {
    #[error("out of stock")]
    OutOfStock,
    #[error("the bank has declined")]
    Declined,
    #[error("the order has failed on purpose")]
    OnPurpose,
}

/// The saga. It replies with the price.
#[derive(Clone, Debug, Command, Serialize, Deserialize)]
#[command(name = "shop.order", reply = u64, error = Rejected)]
pub(crate) struct Order {
    /// Even for a client's order. Its child or second run has `id + 1`.
    pub(crate) id: u64,
    pub(crate) kind: Kind,
    pub(crate) pieces: i64,
    pub(crate) wait_ms: u64,
    /// True if it is rejected after all its other steps.
    pub(crate) fails: bool,
}

/// What an order does after its payment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
    Sleeps,
    AwaitsEvents,
    /// Waits for several children that end at about the same time.
    PacksParcels,
    /// Places another order as its child, and abandons it after `wait_ms`.
    HasChild,
    RunsAgain,
}

/// A saga with a single step.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "shop.pack", reply = u64, error = Rejected)]
pub(crate) struct Pack {
    pub(crate) parcel: u8,
}

/// A saga that waits for the event of the command that has sent it.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "shop.redeem", error = Rejected)]
pub(crate) struct Redeem {
    pub(crate) ticket: u64,
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "shop.refund", error = Rejected)]
pub(crate) struct Refund {
    pub(crate) order: u64,
    pub(crate) payment: Uuid,
}

/// A send so large that its failures are recorded apart from it.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "shop.print", error = Rejected)]
pub(crate) struct Print {
    pub(crate) ticket: u64,
    pub(crate) label: String,
}

/// Records a fact about an order, a ticket or an alarm.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "shop.record", error = Rejected)]
pub(crate) struct Record {
    pub(crate) id: u64,
    pub(crate) fact: Fact,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Fact {
    /// Holds the number of pieces.
    Reserved(i64),
    Released(i64),
    /// Sends the signals for which the order waits.
    Announced,
    /// Holds the number of the signal.
    Signalled(u8),
    Woke {
        due_ms: u64,
    },
    /// The last step of an order.
    Confirmed {
        cents: u64,
        has_child: bool,
    },
    Revoked,
    /// The parent has compensated its child.
    ChildReturned,
    /// Sends [`Print`], and [`Redeem`] or `TicketPassed`.
    TicketIssued,
    /// Sends [`Redeem`], which so is sent after the event that it waits for.
    TicketPassed,
    TicketRedeemed,
    /// Sends `Fired` under the name of the alarm, after a duration or at a date.
    Armed {
        token: u64,
        wait_ms: u64,
        is_date: bool,
    },
    Disarmed,
    /// Holds the token from `Armed`.
    Fired(u64),
    /// Holds the time of the occurrence, in seconds.
    Scheduled(u64),
}

#[derive(Clone, Debug, Event, Serialize, Deserialize)]
#[event(name = "shop.recorded", stream = Ledger, key = ledger)]
pub(crate) struct Recorded {
    pub(crate) ledger: String,
    pub(crate) id: u64,
    pub(crate) fact: Fact,
    /// The simulated time at which the handler ran, independent of any node's clock.
    pub(crate) at_ms: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Ledger {
    pub(crate) reserved: i64,
}

#[aggregate(name = "ledger")]
impl Ledger {
    fn recorded(&mut self, event: &Recorded) {
        match event.fact {
            Fact::Reserved(pieces) => self.reserved += pieces,
            Fact::Released(pieces) => self.reserved -= pieces,
            _ => {}
        }
    }
}
