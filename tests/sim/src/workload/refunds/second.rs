use catga::Builder;
use catga::prelude::*;

use super::{Booked, JOB_DELAY, Reader, Settle, WHOLE_CENTS};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "refund.ask", reply = Accepted, retired = ["memo"])]
pub(super) struct Refund {
    pub(super) ticket: u64,
    pub(super) is_job: bool,
    /// None for a whole refund.
    pub(super) cents: Option<u64>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Accepted {
    ticket: u64,
    pub(super) cents: Option<u64>,
}

#[derive(Clone, Copy, Debug, Event, Serialize, Deserialize)]
#[event(name = "refund.granted", stream = Grant, key = ticket, retired = ["memo"])]
pub(crate) struct Granted {
    pub(crate) ticket: u64,
    pub(crate) cents: Option<u64>,
}

#[derive(Clone, Default)]
pub(crate) struct Grant {
    cents: u64,
}

#[aggregate(name = "refund")]
impl Grant {
    fn granted(&mut self, event: &Granted) {
        self.cents = event.cents.unwrap_or(WHOLE_CENTS);
    }
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "refund.explained", stream = Letter, key = ticket)]
pub(crate) struct Explained {
    ticket: u64,
    cents: u64,
}

#[derive(Clone, Default)]
pub(crate) struct Letter;

#[aggregate(name = "refund-letter")]
impl Letter {
    fn explained(&mut self, _event: &Explained) {}
}

struct Refunds;

#[service]
impl Refunds {
    async fn refund(&self, cmd: Refund, tx: &mut Tx) -> Answer<Accepted> {
        let Refund { ticket, is_job, cents } = cmd;
        if is_job {
            tx.append(Granted { ticket, cents });
            if let Some(cents) = cents {
                tx.append(Explained { ticket, cents });
            }
            tx.send(Settle { ticket }).after(JOB_DELAY);
        } else {
            tx.send(Refund { is_job: true, ..cmd }).after(JOB_DELAY);
        }
        Ok(Accepted { ticket, cents: Some(cents.unwrap_or(WHOLE_CENTS)) })
    }

    async fn settle(&self, cmd: Settle, tx: &mut Tx) -> Answer<()> {
        let cents = tx.load::<Grant>(&cmd.ticket).await?.map_or(0, |grant| grant.cents);
        tx.append(Booked { ticket: cmd.ticket, reader: Reader::Load, cents });
        Ok(())
    }

    #[subscriber(name = "payouts", each = "cluster", from = "start")]
    async fn granted(&self, event: &Granted, tx: &mut Tx) -> Result<(), Fault> {
        let cents = event.cents.unwrap_or(WHOLE_CENTS);
        tx.append(Booked { ticket: event.ticket, reader: Reader::Subscriber, cents });
        Ok(())
    }

    #[subscriber(name = "payouts")]
    async fn explained(&self, event: &Explained, tx: &mut Tx) -> Result<(), Fault> {
        tx.append(Booked { ticket: event.ticket, reader: Reader::Explanation, cents: event.cents });
        Ok(())
    }
}

pub(super) fn add_to(builder: Builder) -> Builder {
    builder.shared_by_tenants::<Grant>().shared_by_tenants::<Letter>().service(|_| Refunds)
}
