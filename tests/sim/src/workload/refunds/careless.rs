//! A release that would read each stored refund as a whole one, and book it again.

use catga::Builder;
use catga::prelude::*;

use super::{Booked, Reader, WHOLE_CENTS};

/// The line that its refusal must name.
pub(crate) const REMEDY: &str = r#"rename = "cents""#;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "refund.granted", stream = Grant, key = ticket, retired = ["memo"])]
struct Granted {
    ticket: u64,
    amount: Option<u64>,
}

#[derive(Clone, Default)]
struct Grant;

#[aggregate(name = "refund")]
impl Grant {
    fn granted(&mut self, _event: &Granted) {}
}

struct Refunds;

#[service]
impl Refunds {
    #[subscriber(name = "payouts", each = "cluster", from = "start")]
    async fn pay(&self, event: &Granted, tx: &mut Tx) -> Result<(), Fault> {
        book(event, tx)
    }

    #[subscriber(name = "payouts")]
    async fn explained(
        &self,
        _event: &super::second::Explained,
        _tx: &mut Tx,
    ) -> Result<(), Fault> {
        Ok(())
    }

    #[subscriber(name = "audits", each = "cluster", from = "start")]
    async fn audit(&self, event: &Granted, tx: &mut Tx) -> Result<(), Fault> {
        book(event, tx)
    }
}

fn book(event: &Granted, tx: &mut Tx) -> Result<(), Fault> {
    let cents = event.amount.unwrap_or(WHOLE_CENTS);
    tx.append(Booked { ticket: event.ticket, reader: Reader::Subscriber, cents });
    Ok(())
}

pub(super) fn add_to(builder: Builder) -> Builder {
    builder.shared_by_tenants::<Grant>().service(|_| Refunds)
}
