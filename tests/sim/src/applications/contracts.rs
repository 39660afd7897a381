//! The messages and the public events of the callees. Each command with an effect books one [`Entry`].

use catga::Past;
use catga::prelude::*;

use super::ledger::{Booking, Entry};

#[derive(Clone, Copy, Debug, PartialEq, DomainError, Serialize, Deserialize, thiserror::Error)]
pub(super) enum Refused {
    #[error("it is declined")]
    Declined,
    #[error("the callee is busy")]
    #[rejection(kind = Unavailable, transient)]
    Busy,
}

/// What each charge costs.
pub(super) const EUROS: u64 = 7;

/// Replies with its `id`, as all steps do.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "payment.charge", version = 2, past = PastCharge, reply = u64, error = Refused)]
pub(super) struct Charge {
    pub(super) id: u64,
    /// In cents.
    pub(super) amount: u64,
}

/// The only version that `orders` knows.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "payment.charge", reply = u64, error = Refused)]
pub(super) struct ChargeEuros {
    pub(super) id: u64,
    pub(super) amount: u64,
}

#[derive(Past, Deserialize)]
#[past(name = "payment.charge", version = 1)]
#[serde(transparent)]
pub(super) struct PastCharge(ChargeEuros);

impl From<PastCharge> for Charge {
    fn from(PastCharge(past): PastCharge) -> Self {
        Self { id: past.id, amount: past.amount * 100 }
    }
}

/// Replies with its principal. All users send equal commands under equal keys.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "payment.deposit", reply = String, error = Refused)]
pub(super) struct Deposit {
    pub(super) number: u64,
}

/// A step whose handler takes no `Tx`, and so books nothing.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "stock.insure", reply = u64, error = Refused)]
pub(super) struct Insure {
    pub(super) id: u64,
}

macro_rules! commands {
    ($($(#[$doc:meta])* $command:ident $name:tt books $entry:ident;)*) => {
        $($(#[$doc])*
        #[derive(Command, Serialize, Deserialize)]
        #[command(name = $name, reply = u64, error = Refused)]
        pub(super) struct $command {
            pub(super) id: u64,
        })*

        /// What the command with this name books.
        pub(super) fn entry_of(command: &str) -> Option<Entry> {
            match command {
                "payment.charge" => Some(Entry::Charged),
                $($name => Some(Entry::$entry),)*
                _ => None,
            }
        }
    };
}

commands! {
    Refund "payment.refund" books Refunded;
    /// The operator puts it in the place of a refund.
    Credit "payment.credit" books Refunded;
    /// A send.
    Reward "payment.reward" books Rewarded;
    /// A step whose handler is a saga.
    Reserve "stock.reserve" books Taken;
    Take "stock.take" books Taken;
    Release "stock.release" books Released;
    Uninsure "stock.uninsure" books Uninsured;
    /// A step without a compensation.
    Ship "stock.ship" books Shipped;
    /// A send whose handler is a saga.
    Reorder "stock.reorder" books Reordered;
    Purchase "stock.purchase" books Reordered;
    /// The local step that stages both sends.
    Confirm "order.confirm" books Confirmed;
}

contract! { pub(super) PaymentsApi: Charge, Refund, Credit, Reward, Deposit }
contract! { pub(super) FormerPaymentsApi: ChargeEuros, Refund, Credit, Reward, Deposit }
contract! { pub(super) InventoryApi: Reserve, Release, Insure, Uninsure, Ship, Reorder }

#[derive(Clone, Event, Serialize, Deserialize)]
#[event(name = "payment.booked", stream = Payment, key = number)]
pub(super) struct Paid {
    pub(super) number: u64,
    pub(super) booking: Booking,
}

/// Ends the stream in the effect of its [`Paid`]. Only the second release of `orders` imports it.
#[derive(Clone, Event, Serialize, Deserialize)]
#[event(name = "payment.filed", stream = Payment, key = number)]
pub(super) struct Filed {
    pub(super) number: u64,
}

#[derive(Clone, Default)]
pub(super) struct Payment;

#[aggregate(name = "payment", ended = "1s")]
impl Payment {
    fn paid(&mut self, _event: &Paid) {}

    fn filed(&mut self, _event: &Filed) {}
}

#[derive(Clone, Event, Serialize, Deserialize)]
#[event(name = "stock.booked", stream = Shelf, key = shelf)]
pub(super) struct Moved {
    pub(super) shelf: u64,
    pub(super) booking: Booking,
}

#[derive(Clone, Default)]
pub(super) struct Shelf;

#[aggregate(name = "shelf")]
impl Shelf {
    fn moved(&mut self, _event: &Moved) {}
}
