//! Compares the answers and the copies of `orders` with the [ledger](super::ledger).

use catga::prelude::*;
use catga::{FaultCode, Message, RecordedEvent};

use super::contracts::{Filed, Moved, Paid};
use super::coverage::Case;
use super::ledger::{Counted, Entry, Ledger};
use super::machine::{Application, Machine};
use super::orders::{Place, is_insured};
use super::world::{Notes, World, booking_of};
use crate::{Invariant, Violation};

/// Describes a saga, a send or a copy that has not completed.
///
/// # Errors
/// If a copy is no prefix of its source.
pub(super) async fn open_work(world: &World) -> Result<Option<String>, Violation> {
    let mut open = open_jobs(world).await;
    for machine in world.all(Application::Orders) {
        let Some(events) = public_events(machine).await else {
            return Ok(Some(format!("{} does not read its events", machine.name)));
        };
        world.evaluate(Invariant::Deliveries);
        for source in Application::CALLEES {
            let missing = check_copy(&world.ledger.lock(), source, &events)?;
            let lacks =
                |it: Counted| format!("{} lacks the copy of {:?}", machine.name, it.booking);
            open = open.or(missing.map(lacks));
        }
    }
    Ok(open)
}

/// Describes a saga or a send that has not completed, or a node that does not answer.
pub(super) async fn open_jobs(world: &World) -> Option<String> {
    for machine in &world.machines {
        let silent = || Some("it does not answer".to_owned());
        if let Some(job) = machine.call(open_job).await.and_then(Result::ok).unwrap_or_else(silent)
        {
            return Some(format!("at {}, {job}", machine.name));
        }
    }
    None
}

async fn open_job(node: Node) -> Result<Option<String>, Fault> {
    if let Some(saga) = node.sagas().list(None, "", 1).await?.items.pop() {
        let handle = node.sagas().get(&saga.command, &saga.key, saga.principal.as_deref());
        let errors: Vec<_> =
            handle.status().await?.steps.into_iter().filter_map(|it| it.last_error).collect();
        return Ok(Some(format!(
            "saga {} is {:?}, with the errors {errors:?}",
            saga.key, saga.state
        )));
    }
    Ok(node.sends().list("", 1).await?.items.pop().map(|send| format!("{send:?} has not run")))
}

async fn public_events(machine: &Machine) -> Option<Vec<RecordedEvent>> {
    let read = async |node: Node| {
        let mut events =
            node.events().local().even_if_incomplete().of::<Paid>().of::<Filed>().of::<Moved>();
        let mut all = Vec::new();
        loop {
            let page = events.page(1_000).await.ok()?;
            all.extend(page.events);
            if !page.has_more {
                return Some(all);
            }
            events = events.resume(page.next);
        }
    };
    machine.call(read).await?
}

/// Returns the first booking of `source` that is not among the copied `events` yet.
fn check_copy(
    ledger: &Ledger,
    source: Application,
    events: &[RecordedEvent],
) -> Result<Option<Counted>, Violation> {
    let broken = |what| Invariant::Deliveries.broken(format!("the copy of {source:?} {what}"));
    let mut originals = ledger.all.iter().filter(|it| it.booking.entry.application() == source);
    // A restore may have removed events before they were copied.
    let may_lack = |it: &Counted| {
        it.is_lost || (source == Application::Payments && it.booking.at_ms < ledger.missed_upto_ms)
    };
    let mut imports_filed = false;
    for (index, event) in events.iter().enumerate() {
        let copy = booking_of(&event.name, &event.payload);
        let Some(copy) = copy.filter(|it| it.entry.application() == source) else { continue };
        let next = originals.find(|it| it.booking == copy || !may_lack(it)).map(|it| it.booking);
        if next != Some(copy) {
            return Err(broken(format!("has {copy:?} in the place of {next:?}")));
        }
        let is_filed = source == Application::Payments
            && events.get(index + 1).is_some_and(|it| it.is::<Filed>());
        if imports_filed && !is_filed {
            return Err(broken(format!("skips the imported `{}` of {copy:?}", Filed::NAME)));
        }
        imports_filed = is_filed;
    }
    Ok(originals.find(|it| !may_lack(it)).copied())
}

/// Checks each order, send and direct call, once all work has completed.
pub(super) async fn check_effects(world: &World) -> Result<(), Violation> {
    let unread = || Invariant::Liveness.broken("a node does not answer after the faults");
    let (machine, orders) = (world.any(Application::Orders), world.notes.lock().orders.clone());
    let answers =
        machine.call(|node| answers(node, orders)).await.and_then(Result::ok).ok_or_else(unread)?;
    let copies = public_events(machine).await.ok_or_else(unread)?;
    let kept = public_events(world.any(Application::Payments)).await.ok_or_else(unread)?;
    let (ledger, notes) = (world.ledger.lock(), world.notes.lock());
    for (id, charge) in answers.into_iter().filter(|(id, _)| *id > ledger.rewound_upto) {
        world.evaluate(Invariant::Sagas);
        world.count(if charge.is_some() { Case::PlacedOrder } else { Case::FailedOrder }, 1);
        check_order(&ledger, &notes, id, charge)?;
        check_sends(&ledger, &notes, id)?;
    }
    for (&id, &has_run) in &notes.deposits {
        let is_booked = ledger.has(Entry::Deposited, id) || ledger.has_lost(Entry::Deposited, id);
        if has_run.is_some_and(|has_run| has_run != is_booked) {
            let what = if is_booked {
                "has run, and was told that it had not"
            } else {
                "has a reply and no effect"
            };
            return Err(Invariant::Replies.broken(format!("deposit {id} {what}")));
        }
    }
    let bookings = |events: &[RecordedEvent]| -> Vec<_> {
        events.iter().filter_map(|it| booking_of(&it.name, &it.payload)).collect()
    };
    let (copies, kept) = (bookings(&copies), bookings(&kept));
    let count = |is: &dyn Fn(&Counted) -> bool| ledger.all.iter().filter(|it| is(it)).count();
    let lost_copies = count(&|it| it.is_lost && copies.contains(&it.booking));
    world.evaluate(Invariant::Durability);
    if lost_copies as u64 != notes.lost_copies {
        let what =
            format!("`imports lost` counts {} of {lost_copies} lost copies", notes.lost_copies);
        return Err(Invariant::Durability.broken(what));
    }
    let is_payment =
        |it: &Counted| !it.is_lost && it.booking.entry.application() == Application::Payments;
    world.count(Case::ForgottenEvent, count(&|it| is_payment(it) && !kept.contains(&it.booking)));
    world.count(Case::Refund, count(&|it| it.booking.entry == Entry::Refunded));
    world.count(
        Case::Send,
        count(&|it| matches!(it.booking.entry, Entry::Rewarded | Entry::Reordered)),
    );
    world.count(Case::Copy, copies.len());
    world.count(Case::LostCopy, lost_copies);
    world.count(Case::LostStep, notes.lost_orders.len());
    world.verdict()
}

/// Each order, with its charge if it was placed.
async fn answers(node: Node, orders: Vec<u64>) -> Result<Vec<(u64, Option<u64>)>, Fault> {
    let mut all = Vec::new();
    for id in orders {
        match node.saga::<Place>(&id.to_string()).status().await {
            Ok(status) => all.push((id, status.answer_of::<Place>().and_then(Result::ok))),
            Err(fault) if fault.code() == FaultCode::NotFound => all.push((id, None)),
            Err(fault) => return Err(fault),
        }
    }
    Ok(all)
}

/// A placed order has one charge, its stock and its shipment. A failed one has none of them.
fn check_order(
    ledger: &Ledger,
    notes: &Notes,
    id: u64,
    charge: Option<u64>,
) -> Result<(), Violation> {
    let cards = [id, id + 1];
    let has_lost = cards
        .iter()
        .any(|it| ledger.has_lost(Entry::Charged, *it) || ledger.has_lost(Entry::Refunded, *it));
    let is_listed = notes.lost_orders.contains(&id);
    if is_listed && !has_lost {
        return Err(Invariant::Durability
            .broken(format!("`imports lost` lists order {id}, which has lost nothing")));
    }
    let charges: Vec<_> =
        cards.into_iter().filter(|it| ledger.stands(Entry::Charged, *it)).collect();
    let has_goods = [Entry::Taken, Entry::Shipped].map(|entry| ledger.stands(entry, id));
    let has_insurance = notes.insured.contains(&id) && !ledger.has(Entry::Uninsured, id);
    if (is_listed || charges == charge.as_slice())
        && has_goods == [charge.is_some(); 2]
        && has_insurance == (charge.is_some() && is_insured(id))
    {
        return Ok(());
    }
    let is_own =
        |it: &&Counted| it.booking.id / 2 == id / 2 && it.booking.entry != Entry::Deposited;
    let own: Vec<_> =
        ledger.all.iter().filter(is_own).map(|it| (it.booking.entry, it.booking.id)).collect();
    let end = if charge.is_some() { "is placed" } else { "has failed" };
    Err(Invariant::Sagas
        .broken(format!("order {id} {end}, and has {own:?}; insured: {has_insurance}")))
}

fn check_sends(ledger: &Ledger, notes: &Notes, id: u64) -> Result<(), Violation> {
    for entry in [Entry::Rewarded, Entry::Reordered] {
        let is_due = ledger.has(Entry::Confirmed, id) && !notes.discarded.contains(&(entry, id));
        if is_due != (ledger.has(entry, id) || ledger.has_lost(entry, id)) {
            let what = if is_due { "is lost" } else { "has run after it expired" };
            return Err(Invariant::ExactlyOnce.broken(format!("the send {entry:?} {id} {what}")));
        }
    }
    Ok(())
}
