use std::sync::Arc;
use std::time::Duration;

use catga::prelude::*;
use catga::resilience::Retry;
use catga::{Builder, Missed, Schedule};
use futures_util::future::{Either, select, try_join_all};

use super::bank::Bank;
use super::messages::{
    Fact, Kind, LABEL, Ledger, Order, Pack, Print, Record, Recorded, Redeem, Refund, Rejected,
    STOCK,
};
use crate::invariants::{check_own_results, check_signals};
use crate::workload::coverage::Case;
use crate::workload::features::Feature;
use crate::workload::releases::Release;
use crate::workload::world::World;

/// The number of events that an order waits for.
const SIGNALS: u8 = 3;

/// Shorter than the time over which the signals of some orders are spread.
const SIGNAL_TIME: Duration = Duration::from_millis(70);

const PARCELS: u8 = 4;

/// Shorter than the slow requests of the bank.
const CHARGE_TIME: Duration = Duration::from_millis(200);

pub(crate) struct Fulfilment {
    bank: Arc<Bank>,
    /// `None` in a run without releases, whose orders have no paperwork.
    release: Option<Release>,
}

impl Fulfilment {
    /// Adds the service and its schedule to a node.
    pub(crate) fn add_to(builder: Builder, world: &World, release: Release) -> Builder {
        let release = world.has(Feature::Releases).then_some(release);
        let fulfilment = Self { bank: Arc::clone(&world.bank), release };
        let builder = builder.service(|_| fulfilment);
        if !world.has(Feature::Schedules) {
            return builder;
        }
        let record = |at: Timestamp| Record { id: 0, fact: Fact::Scheduled(at.as_millis() / 1000) };
        builder
            .schedule_with(Schedule::new("each-second", "* * * * * *", record).missed(Missed::All))
    }

    /// Runs the steps that the second release reorders, removes and adds. Each must get its own result.
    ///
    /// The first release has the marks too, since a run may roll back to it.
    async fn do_paperwork(&self, id: u64, saga: &Saga) -> Answer<(), Rejected> {
        let Some(release) = self.release else { return Ok(()) };
        saga.removed(if release == Release::First { "survey" } else { "fax" });
        let mut names = ["label", "stamp"];
        if release == Release::Second {
            names.reverse();
        }
        for name in names {
            let print = || async { self.bank.clock(0..30).await.map(|_| name.to_owned()) };
            let step = saga.run(name, print);
            let step = if name == names[0] { step.added() } else { step };
            if let Err(violation) = check_own_results(id, name, &step.await?) {
                self.bank.oracle.report_violation(violation);
            }
        }
        match release {
            Release::First => {
                _ = saga.run("fax", || async { Answer::<_, Rejected>::Ok([id]) }).added().await?
            }
            Release::Second => {
                _ = saga.run("survey", || async { Answer::<_, Rejected>::Ok(true) }).added().await?
            }
        }
        Ok(())
    }

    /// Charges a second card if the first is declined, slow or failing.
    async fn pay(&self, order: u64, saga: &Saga) -> Answer<u64, Rejected> {
        let name = if self.release == Some(Release::Second) { "price" } else { "quote" };
        let cents = saga.run(name, || self.bank.clock(1..150)).await?;
        let charge = |card: &str| {
            let payment = saga.id(card);
            saga.run(&("charge", card.to_owned()), move || self.bank.charge(payment, order, cents))
                .compensate(Refund { order, payment })
        };
        let first = match order % 3 {
            0 => charge("first").retry(Retry::new(1 + (order % 2) as u32, CHARGE_TIME / 4)),
            _ => charge("first"),
        };
        if first.within(CHARGE_TIME).await.is_err() {
            charge("second").await?;
        }
        Ok(cents)
    }

    /// The last wait has no time limit, so that a lost wake-up leaves the saga open.
    async fn await_signals(&self, id: u64, saga: &Saga) -> Answer<(), Rejected> {
        saga.send(Record { id, fact: Fact::Announced }).await?;
        // The first wait then begins at about the time of the first signal.
        saga.run("clock", || self.bank.clock(0..15)).await?;
        let ledger = signal_ledger(id);
        let mut signals = Vec::new();
        // A `next_all` that times out must leave its signals to the next wait.
        let tries = if id.is_multiple_of(6) { 2 } else { 0 };
        for _ in 0..tries {
            let waits: Vec<_> = (0..SIGNALS).map(|_| saga.next::<Recorded>(&ledger)).collect();
            if let Ok(events) = saga.next_all(waits).within(SIGNAL_TIME).await {
                signals.extend(events.iter().map(|event| event.fact));
                break;
            }
        }
        while signals.len() < usize::from(SIGNALS) {
            signals.push(saga.next::<Recorded>(&ledger).await?.fact);
        }
        if let Err(violation) = check_signals(id, &signals) {
            self.bank.oracle.report_violation(violation);
        }
        Ok(())
    }
}

#[service]
impl Fulfilment {
    async fn order(&self, cmd: Order, saga: &Saga) -> Answer<u64, Rejected> {
        let Order { id, kind, pieces, wait_ms, fails } = cmd;
        let (record, wait) = (|fact| Record { id, fact }, Duration::from_millis(wait_ms));
        let next =
            Order { id: id + 1, kind: Kind::Sleeps, pieces, wait_ms: wait_ms / 8, fails: false };
        saga.send(record(Fact::Reserved(pieces)))
            .compensate(record(Fact::Released(pieces)))
            .await?;
        let (cents, mut has_child) = (self.pay(id, saga).await?, false);
        self.do_paperwork(id, saga).await?;
        match kind {
            Kind::Sleeps => {
                let due_ms = saga.run("clock", || self.bank.clock(0..5)).await? + wait_ms;
                saga.sleep(wait).await;
                saga.send(record(Fact::Woke { due_ms })).await?;
            }
            Kind::AwaitsEvents => self.await_signals(id, saga).await?,
            Kind::PacksParcels => {
                let parcels: Vec<_> =
                    (0..PARCELS).map(|parcel| saga.send(Pack { parcel })).collect();
                try_join_all(parcels).await?;
            }
            Kind::HasChild => {
                let child = saga.send(next.clone()).compensate(record(Fact::ChildReturned));
                has_child =
                    matches!(select(child, saga.sleep(wait)).await, Either::Left((Ok(_), _)));
            }
            Kind::RunsAgain => {}
        }
        saga.send(record(Fact::Confirmed { cents, has_child }))
            .compensate(record(Fact::Revoked))
            .await?;
        match kind {
            _ if fails => Err(Rejected::OnPurpose.into()),
            Kind::RunsAgain => saga.again(next).await,
            _ => Ok(cents),
        }
    }

    async fn pack(&self, _cmd: Pack, saga: &Saga) -> Answer<u64, Rejected> {
        saga.run("weigh", || self.bank.clock(0..12)).await
    }

    async fn redeem(&self, cmd: Redeem, saga: &Saga) -> Answer<(), Rejected> {
        saga.next::<Recorded>(&ticket_ledger(cmd.ticket)).await?;
        saga.send(Record { id: cmd.ticket, fact: Fact::TicketRedeemed }).await
    }

    async fn refund(&self, cmd: Refund) -> Answer<(), Rejected> {
        self.bank.refund(cmd.payment, cmd.order).await
    }

    async fn print(&self, cmd: Print) -> Answer<(), Rejected> {
        if self.bank.jams(cmd.ticket) {
            self.bank.oracle.known.lock().coverage.workload.add(Case::FailedLargeSend, 1);
            return Err(Fault::internal("the printer has jammed").into());
        }
        Ok(())
    }

    async fn record(&self, cmd: Record, tx: &mut Tx) -> Answer<(), Rejected> {
        let (Record { id, fact }, at_ms) = (cmd, self.bank.now_ms());
        let mut event = Recorded { ledger: "facts".to_owned(), id, fact, at_ms };
        match fact {
            // All orders use one stream, so their commands conflict.
            Fact::Reserved(pieces) | Fact::Released(pieces) => {
                "stock".clone_into(&mut event.ledger);
                let stock = tx.open::<Ledger>("stock").await?.emit(event)?.into_state();
                let is_short = fact == Fact::Reserved(pieces) && stock.reserved > STOCK;
                return if is_short { Err(Rejected::OutOfStock.into()) } else { Ok(()) };
            }
            Fact::Announced => {
                let spread_ms = if self.bank.one_in(3) { 200 } else { 2 };
                for number in 0..SIGNALS {
                    tx.send(Record { id, fact: Fact::Signalled(number) })
                        .after(self.bank.draw_time(0..spread_ms));
                }
            }
            Fact::Signalled(_) => event.ledger = signal_ledger(id),
            Fact::TicketIssued => {
                event.ledger = ticket_ledger(id);
                let wait = self.bank.draw_time(0..300);
                match self.bank.one_in(2) {
                    true => tx.send(Redeem { ticket: id }).after(wait),
                    false => tx.send(Record { id, fact: Fact::TicketPassed }).after(wait),
                };
                tx.send(Print { ticket: id, label: LABEL.repeat(50) });
            }
            Fact::TicketPassed => _ = tx.send(Redeem { ticket: id }),
            Fact::Armed { token, wait_ms, is_date } => {
                let date = Timestamp::from_millis(tx.now().as_millis() + wait_ms);
                let send = tx.send(Record { id, fact: Fact::Fired(token) }).named(&("alarm", id));
                match is_date {
                    true => send.at(date),
                    false => send.after(Duration::from_millis(wait_ms)),
                };
            }
            Fact::Disarmed => tx.unsend(&("alarm", id)),
            _ => {}
        }
        tx.append(event);
        Ok(())
    }
}

fn signal_ledger(order: u64) -> String {
    format!("signals-{order}")
}

fn ticket_ledger(ticket: u64) -> String {
    format!("ticket-{ticket}")
}
