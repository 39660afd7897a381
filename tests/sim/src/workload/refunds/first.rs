use catga::Builder;
use catga::prelude::*;

use super::{Booked, JOB_DELAY, Reader, Settle, WHOLE_CENTS};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "refund.ask", reply = Accepted)]
pub(super) struct Refund {
    pub(super) ticket: u64,
    pub(super) is_job: bool,
    pub(super) memo: Option<String>,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Accepted {
    ticket: u64,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "refund.granted", stream = Grant, key = ticket)]
struct Granted {
    ticket: u64,
    memo: Option<String>,
}

#[derive(Clone, Default)]
struct Grant {
    cents: u64,
}

#[aggregate(name = "refund")]
impl Grant {
    fn granted(&mut self, _event: &Granted) {
        self.cents = WHOLE_CENTS;
    }
}

struct Refunds;

#[service]
impl Refunds {
    async fn refund(&self, cmd: Refund, tx: &mut Tx) -> Answer<Accepted> {
        let Refund { ticket, is_job, memo } = cmd;
        if is_job {
            tx.append(Granted { ticket, memo });
            tx.send(Settle { ticket }).after(JOB_DELAY);
        } else {
            let memo = Some("by phone".to_owned());
            tx.send(Refund { ticket, is_job: true, memo }).after(JOB_DELAY);
        }
        Ok(Accepted { ticket })
    }

    async fn settle(&self, cmd: Settle, tx: &mut Tx) -> Answer<()> {
        let cents = tx.load::<Grant>(&cmd.ticket).await?.map_or(0, |grant| grant.cents);
        tx.append(Booked { ticket: cmd.ticket, reader: Reader::Load, cents });
        Ok(())
    }

    #[subscriber(name = "payouts", each = "cluster", from = "start")]
    async fn granted(&self, event: &Granted, tx: &mut Tx) -> Result<(), Fault> {
        tx.append(Booked { ticket: event.ticket, reader: Reader::Subscriber, cents: WHOLE_CENTS });
        Ok(())
    }
}

pub(super) fn add_to(builder: Builder) -> Builder {
    builder.shared_by_tenants::<Grant>().service(|_| Refunds)
}
