//! I1, I2, I5 and I11 for the workload: its history is one that a plain model of accounts, wallets and names could have
//! made from the requests, with the same answers.
//!
//! *Source.* The state checker of TigerBeetle's VOPR. *Observed:* the effects that the engines count, and the answers
//! of the clients. *When:* at the end of a run, and after its restore.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use catga::history::Offset;

use super::Invariant;
use crate::workload::accounts::{Change, ChangeAccount, Changed, Refused};
use crate::workload::coverage::Case;
use crate::workload::history::{Happened, History};
use crate::workload::names::{CLAIMED_NAME, Lookup};
use crate::workload::requests::{Request, Response};
use crate::{Coverage, Violation};

/// Returns a request whose effect is due, by a send or an inbox too, and is not in the history.
pub(crate) fn missing_effect<'a>(
    history: &History,
    answered: &'a [(Request, Response)],
) -> Option<&'a Request> {
    let tokens: BTreeSet<_> = history.events().filter_map(token_of).collect();
    let due =
        answered.iter().filter(|(_, it)| matches!(it, Response::Done(_) | Response::Unreadable));
    due.map(|(request, _)| request).find(|it| it.token().is_some_and(|it| !tokens.contains(&it)))
}

/// Checks that a request that is sent again under its key gets the same answer.
pub(crate) fn check_repeated(
    request: &Request,
    first: &Response,
    again: &Response,
) -> Result<(), Violation> {
    if first == again || [first, again].contains(&&Response::Unreadable) {
        return Ok(());
    }
    Err(Invariant::ExactlyOnce.broken(format!("{request:?} got {first:?}, and then {again:?}")))
}

/// Runs the model over the history, and compares it with all requests and their answers.
pub(crate) fn check_model(
    history: &History,
    answered: &[(Request, Response)],
    coverage: &mut Coverage,
) -> Result<(), Violation> {
    let by_token: BTreeMap<_, _> = answered.iter().map(|pair| (pair.0.token(), pair)).collect();
    let (mut model, mut tokens) = (Model::default(), BTreeSet::new());
    for what in history.events() {
        let is_possible = model.apply(what);
        let Some(token) = token_of(what) else { continue };
        let Some((request, response)) = by_token.get(&Some(token)) else {
            return Err(Invariant::ExactlyOnce.broken(format!("no client has sent {token}")));
        };
        let expect = |holds: bool, invariant: Invariant, coverage: &mut Coverage, why: &str| {
            coverage.evaluated.count(invariant);
            let what = || format!("{request:?} with the answer {response:?} {why}");
            if holds { Ok(()) } else { Err(invariant.broken(what())) }
        };
        expect(tokens.insert(token), Invariant::ExactlyOnce, coverage, "has counted twice")?;
        let is_refused = matches!(response, Response::Refused(_));
        expect(!is_refused, Invariant::ExactlyOnce, coverage, "has counted")?;
        let is_asked = is_asked(request, response, what);
        expect(is_asked, Invariant::Replies, coverage, &format!("has recorded {}", brief(what)))?;
        let why = format!("has decided on a wrong state: {}", brief(what));
        expect(is_possible, Invariant::Conflicts, coverage, &why)?;
        coverage.workload.add(case_of(request, what), 1);
    }
    let overdrafts = answered.iter().filter(|(_, it)| *it == Response::Refused(Refused::Overdraft));
    coverage.workload.add(Case::Overdraft, overdrafts.count());
    Ok(())
}

/// Checks that the account or the name of each refused request had a state that calls for the refusal, within the span
/// of the request.
pub(crate) fn check_refusals(
    history: &History,
    answered: &[(Request, Response)],
    spans: &BTreeMap<u64, RangeInclusive<Offset>>,
    coverage: &mut Coverage,
) -> Result<(), Violation> {
    for (request, response) in answered {
        let (Some(token), Response::Refused(refused)) = (request.token(), response) else {
            continue;
        };
        let span = &spans[&token];
        let mut model = Model::default();
        let mut is_right = false;
        let mut last = Offset::ZERO;
        for entry in history.entries().take_while(|entry| entry.offset <= *span.end()) {
            // Only states between effects are visible.
            if std::mem::replace(&mut last, entry.offset) < entry.offset {
                is_right |= entry.offset > *span.start() && model.refuses(request) == Some(refused);
            }
            model.apply(&entry.what);
        }
        coverage.evaluated.count(Invariant::Replies);
        if !is_right && model.refuses(request) != Some(refused) {
            let what = format!("no state in {span:?} explains {response:?} for {request:?}");
            return Err(Invariant::Replies.broken(what));
        }
    }
    Ok(())
}

#[derive(Default)]
struct Model {
    balances: BTreeMap<u64, i64>,
    closed: BTreeSet<u64>,
    taken: BTreeSet<u32>,
}

impl Model {
    fn refuses(&self, request: &Request) -> Option<&'static Refused> {
        match request {
            Request::Change(asked) => self.refuses_change(asked),
            Request::Toggle(asked) if self.taken.contains(&asked.name) == asked.takes => {
                Some(&Refused::Unchanged)
            }
            _ => None,
        }
    }

    fn refuses_change(&self, asked: &ChangeAccount) -> Option<&'static Refused> {
        match (asked.change, self.balances.get(&asked.account)) {
            _ if self.closed.contains(&asked.account) => Some(&Refused::Closed),
            (Change::Carry | Change::Close, None) => Some(&Refused::Closed),
            (Change::Move(cents), balance) if balance.unwrap_or(&0) + cents < 0 => {
                Some(&Refused::Overdraft)
            }
            _ => None,
        }
    }

    /// Returns false if the event cannot follow the earlier ones.
    fn apply(&mut self, what: &Happened) -> bool {
        match what {
            Happened::Changed(changed) => {
                let balance = self.balances.entry(changed.account).or_default();
                let is_current =
                    *balance == changed.before && !self.closed.contains(&changed.account);
                *balance += changed.moved_cents();
                self.closed.extend((changed.change == Change::Close).then_some(changed.account));
                is_current && *balance >= 0
            }
            Happened::Earned(earned) => {
                *self.balances.entry(earned.account).or_default() += 1;
                true
            }
            Happened::Toggled(toggled) if toggled.takes => self.taken.insert(toggled.name),
            Happened::Toggled(toggled) => self.taken.remove(&toggled.name),
            _ => true,
        }
    }
}

/// Returns true if the event is what the request has asked for, and what its answer says.
fn is_asked(request: &Request, response: &Response, what: &Happened) -> bool {
    match (request, what) {
        (Request::Change(asked) | Request::Post { change: asked, .. }, Happened::Changed(done)) => {
            let is_told = match response {
                Response::Done(Some(balance)) if done.change != Change::Interest => {
                    *balance == done.before + done.moved_cents()
                }
                _ => true,
            };
            (asked.account, asked.change) == (done.account, done.change) && is_told
        }
        (Request::Pay { euros, .. }, Happened::Paid { cents, .. }) => euros * 100 == *cents,
        (Request::Toggle(asked), Happened::Toggled(done)) => {
            (asked.name, asked.takes) == (done.name, done.takes)
        }
        _ => false,
    }
}

fn token_of(what: &Happened) -> Option<u64> {
    match what {
        Happened::Changed(changed) => Some(changed.token),
        Happened::Toggled(toggled) => Some(toggled.token),
        Happened::Paid { token, .. } => Some(*token),
        Happened::Earned(_)
        | Happened::Tallied(_)
        | Happened::Recorded(_)
        | Happened::Printed
        | Happened::Moved(_)
        | Happened::Handled(_)
        | Happened::Progressed(_)
        | Happened::Reacted(_)
        | Happened::ChargeStepped(_)
        | Happened::RenewalStepped(_)
        | Happened::Used(_)
        | Happened::Granted { .. }
        | Happened::Explained
        | Happened::Booked(_)
        | Happened::Read(_) => None,
    }
}

fn case_of(request: &Request, what: &Happened) -> Case {
    match (request, what) {
        (Request::Post { .. }, _) => Case::TakenMessage,
        (_, Happened::Changed(Changed { change: Change::Close, .. })) => Case::EndedStream,
        (_, Happened::Changed(Changed { change: Change::Carry, .. })) => Case::BegunAgain,
        (_, Happened::Toggled(it)) if it.name == CLAIMED_NAME => Case::ClaimedName,
        (_, Happened::Toggled(it)) => match Lookup::of(it.token) {
            Lookup::TaggedView => Case::GuardedName,
            Lookup::WholeView => Case::ViewedName,
            Lookup::List => Case::ListedName,
        },
        _ => Case::ChangedAccount,
    }
}

/// Describes an event without its memo.
fn brief(what: &Happened) -> String {
    match what {
        Happened::Changed(Changed { change, before, .. }) => format!("{change:?} after {before}"),
        _ => format!("{what:?}"),
    }
}
