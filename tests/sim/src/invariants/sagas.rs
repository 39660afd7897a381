//! I6: each step of a saga either stays in effect or is compensated, and compensations run in reverse order. So money
//! and stock add up, and agree with the answer.
//!
//! *Source.* Garcia-Molina and Salem, "Sagas" (1987); oxidecomputer/steno#66. *Observed:* the payments of the bank and
//! the events of the fulfilment, never the records of the sagas themselves. *When:* at each charge, and at the end.

use catga::FaultCode;

use super::Invariant;
use crate::workload::coverage::Case;
use crate::workload::fulfilment::client::{AnsweredOrder, fault_code};
use crate::workload::fulfilment::messages::{Fact, Kind, Recorded};
use crate::workload::fulfilment::payment::Payment;
use crate::{Coverage, Violation};

/// Checks that all charges under one key have the same order and amount.
pub(crate) fn check_same_request(
    payment: &Payment,
    order: u64,
    cents: u64,
) -> Result<(), Violation> {
    if payment.order == order && payment.cents.is_none_or(|former| former == cents) {
        return Ok(());
    }
    Err(Invariant::Sagas
        .broken(format!("order {order} charges {cents} cents under the key of {payment:?}")))
}

/// Checks that a saga received each event once.
pub(crate) fn check_signals(order: u64, signals: &[Fact]) -> Result<(), Violation> {
    if (0..signals.len() as u8).all(|number| signals.contains(&Fact::Signalled(number))) {
        return Ok(());
    }
    Err(Invariant::Sagas.broken(format!("order {order} has got the events {signals:?}")))
}

/// Checks that the step `name`, whose result is its name, has not got the result of another step.
pub(crate) fn check_own_results(order: u64, name: &str, result: &str) -> Result<(), Violation> {
    match name == result {
        true => Ok(()),
        false => Err(Invariant::Sagas.broken(format!("the {name} of order {order} is a {result}"))),
    }
}

/// Checks that each ticket has begun one saga, which has got the ticket's event.
pub(crate) fn check_tickets(events: &[Recorded], coverage: &mut Coverage) -> Result<(), Violation> {
    let [issued, redeemed] = [Fact::TicketIssued, Fact::TicketRedeemed].map(|fact| {
        let mut tickets: Vec<_> =
            events.iter().filter(|it| it.fact == fact).map(|it| it.id).collect();
        tickets.sort_unstable();
        tickets
    });
    coverage.workload.add(Case::RedeemedTicket, redeemed.len());
    match issued == redeemed {
        true => Ok(()),
        false => Err(Invariant::Sagas.broken(format!("issued {issued:?}, redeemed {redeemed:?}"))),
    }
}

/// Checks the steps of all orders without their answers and payments, which a restore does not bring back.
pub(crate) fn check_steps(events: &[Recorded]) -> Result<(), Violation> {
    let firsts = events.iter().filter(|event| matches!(event.fact, Fact::Reserved(_)));
    firsts.into_iter().try_for_each(|first| Traces::of(first.id, events, &[]).check_steps())
}

/// Checks the order of a client, with its child or its second run.
pub(crate) fn check_order(
    (order, answer): &AnsweredOrder,
    events: &[Recorded],
    payments: &[Payment],
    coverage: &mut Coverage,
) -> Result<(), Violation> {
    let [own, next] = [order.id, order.id + 1].map(|id| Traces::of(id, events, payments));
    own.check(coverage)?;
    next.check(coverage)?;
    let last = if order.kind == Kind::RunsAgain { &next } else { &own };
    let price = last.standing().map(|(cents, _)| cents);
    last.expect(answer.as_ref().ok() == price.as_ref(), &format!("has answered {answer:?}"))?;
    let is_cancelled = fault_code(answer) == Some(FaultCode::SagaCancelled);
    coverage.workload.add(Case::CancelledSaga, usize::from(is_cancelled));
    if order.kind == Kind::HasChild {
        let is_wanted = own.standing().is_some_and(|(_, has_child)| has_child);
        let returned = own.count(|fact| *fact == Fact::ChildReturned);
        coverage.workload.add(Case::CompensatedChild, returned);
        let adds_up = usize::from(next.standing().is_some()) == usize::from(is_wanted) + returned;
        own.expect(adds_up, &format!("has left its child with {:?}", next.facts))?;
    }
    Ok(())
}

/// The facts and payments of one run of an order.
struct Traces<'a> {
    id: u64,
    /// Each fact with its simulated time.
    facts: Vec<(Fact, u64)>,
    payments: Vec<&'a Payment>,
}

impl<'a> Traces<'a> {
    fn of(id: u64, events: &[Recorded], payments: &'a [Payment]) -> Self {
        let own = events.iter().filter(|event| event.id == id && place(event.fact).is_some());
        let payments = payments.iter().filter(|payment| payment.order == id).collect();
        Self { id, facts: own.map(|event| (event.fact, event.at_ms)).collect(), payments }
    }

    fn count(&self, is_meant: fn(&Fact) -> bool) -> usize {
        self.facts.iter().filter(|(fact, _)| is_meant(fact)).count()
    }

    /// Returns the price and whether the order has a child, or `None` unless it is confirmed and not revoked.
    fn standing(&self) -> Option<(u64, bool)> {
        self.facts.iter().fold(None, |standing, (fact, _)| match *fact {
            Fact::Confirmed { cents, has_child } => Some((cents, has_child)),
            Fact::Revoked => None,
            _ => standing,
        })
    }

    fn check_steps(&self) -> Result<(), Violation> {
        let is_in_order = self.facts.is_sorted_by(|(one, _), (next, _)| place(*one) < place(*next));
        self.expect(is_in_order, "has a step or a compensation twice, or out of order")?;
        let stands = usize::from(self.standing().is_some());
        let released = self.count(|fact| matches!(fact, Fact::Released(_)));
        let reserved = self.count(|fact| matches!(fact, Fact::Reserved(_)));
        self.expect(reserved == released + stands, "has left the wrong stock")?;
        let confirmed = self.count(|fact| matches!(fact, Fact::Confirmed { .. }));
        let revoked = self.count(|fact| *fact == Fact::Revoked);
        self.expect(revoked <= confirmed, "has compensated a command that never counted")
    }

    fn check(&self, coverage: &mut Coverage) -> Result<(), Violation> {
        coverage.evaluated.count(Invariant::Sagas);
        self.check_steps()?;
        let price = self.standing().map(|(cents, _)| cents);
        let held = self.payments.iter().filter(|payment| payment.refunded_ms.is_none());
        self.expect(
            held.filter_map(|payment| payment.cents).eq(price),
            "has left the wrong money",
        )?;
        for refunded_ms in self.payments.iter().filter_map(|payment| payment.refunded_ms) {
            let is_in_order = self.facts.iter().all(|(fact, at_ms)| match fact {
                Fact::Released(_) => refunded_ms <= *at_ms,
                Fact::Revoked | Fact::ChildReturned => *at_ms <= refunded_ms,
                _ => true,
            });
            self.expect(is_in_order, "was refunded out of order")?;
        }
        coverage.workload.add(Case::StandingOrder, price.iter().len());
        let released = self.count(|fact| matches!(fact, Fact::Released(_)));
        coverage.workload.add(Case::CompensatedOrder, released);
        Ok(())
    }

    fn expect(&self, holds: bool, what: &str) -> Result<(), Violation> {
        let Self { id, facts, payments } = self;
        match holds {
            true => Ok(()),
            false => {
                Err(Invariant::Sagas.broken(format!("order {id} {what}: {facts:?}, {payments:?}")))
            }
        }
    }
}

/// Returns the rank of a step or compensation in the expected sequence, or `None` for other facts.
fn place(fact: Fact) -> Option<u8> {
    match fact {
        Fact::Reserved(_) => Some(0),
        Fact::Announced | Fact::Woke { .. } => Some(1),
        Fact::Confirmed { .. } => Some(2),
        Fact::Revoked => Some(3),
        Fact::ChildReturned => Some(4),
        Fact::Released(_) => Some(5),
        _ => None,
    }
}
