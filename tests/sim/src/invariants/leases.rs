//! I22: one process at a time holds a lease, and only while the journal records its token. The tokens of a lease rise,
//! also across a restore. An effect that requires a lease counts only under the recorded token.
//!
//! *Source.* Fencing tokens, as in Chubby's sequencers; Jepsen on the locks of etcd 3.4.3. *Observed:* each lease that
//! a program has, and the records of leases in an engine of the simulator, which applies each entry with the first
//! node. After a restore there is no such engine. *When:* at each grant and each entry. A lost lease stays lost, so two
//! holders can meet only at a grant.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use catga::history::Offset;
use catga::{Lease, Message};
use catga_engine::{Applied, Effect, Engine, Entry, Limits, MemoryState, Verdict};
use catga_journal::{Delivered, LogIndex};
use parking_lot::Mutex;

use super::Invariant;
use crate::oracle::Oracle;
use crate::workload::coverage::Case;
use crate::workload::leases::Printed;

const LEASE_PREFIX: &str = "catga.agenda/leases/";
pub(crate) const HOLDER_PREFIX: &str = "catga.agenda/holder/";

/// What all processes hold and wait for, and what the journal records of that.
pub(crate) struct Holdings {
    oracle: Arc<Oracle>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    claims: BTreeMap<u64, Claimed>,
    last_claim: u64,
    /// The highest token that a program has held, by name.
    highest: BTreeMap<String, u64>,
    records: Option<Records>,
    awaits_resume: bool,
}

/// A task that waits for a lease, or has it.
#[derive(Clone, Debug)]
pub(crate) struct Claimed {
    pub(crate) node: String,
    pub(crate) name: String,
    pub(crate) lease: Option<Lease>,
}

/// The journal, as far as any node has applied it.
struct Records {
    engine: Engine<MemoryState>,
    applied: Option<LogIndex>,
    tokens: BTreeMap<String, u64>,
    highest: BTreeMap<String, u64>,
}

/// The entry of a task in the [`Holdings`]. It has a clone of the lease until it is dropped.
pub(crate) struct Claim {
    holdings: Arc<Holdings>,
    number: u64,
}

impl Holdings {
    pub(crate) fn new(oracle: &Arc<Oracle>) -> Arc<Self> {
        Arc::new(Self { oracle: Arc::clone(oracle), state: Mutex::default() })
    }

    /// Begins to follow a new journal.
    pub(crate) fn follow(&self, limits: Limits) {
        let (engine, (tokens, highest)) =
            (Engine::new(MemoryState::new(), limits), Default::default());
        self.state.lock().records = Some(Records { engine, applied: None, tokens, highest });
    }

    pub(crate) fn note_restore(&self) {
        let state = &mut *self.state.lock();
        (state.records, state.awaits_resume) = (None, true);
    }

    pub(crate) fn note_resume(&self) {
        self.state.lock().awaits_resume = false;
    }

    pub(crate) fn claim(self: &Arc<Self>, node: &str, name: &str) -> Claim {
        let state = &mut *self.state.lock();
        state.last_claim += 1;
        let claimed = Claimed { node: node.to_owned(), name: name.to_owned(), lease: None };
        state.claims.insert(state.last_claim, claimed);
        Claim { holdings: Arc::clone(self), number: state.last_claim }
    }

    pub(crate) fn claims(&self) -> Vec<Claimed> {
        self.state.lock().claims.values().cloned().collect()
    }

    /// Checks the effects of an entry, unless another node has applied it before.
    pub(crate) fn applied(&self, delivered: &Delivered) {
        let State { claims, records: Some(records), .. } = &mut *self.state.lock() else { return };
        if records.applied >= Some(delivered.index) {
            return;
        }
        records.applied = Some(delivered.index);
        let entry = Entry::decode(&delivered.entry).expect("a node has decoded it");
        let mut outcome = Applied::default();
        let applied = records.engine.apply(&entry, &delivered.entry, &mut outcome);
        applied.expect("a node has applied it");
        for (effect, verdict) in entry.effects.iter().zip(&outcome.verdicts) {
            if let Verdict::Counted { offset } = *verdict {
                self.check(records.check_prints(effect, offset));
                self.check(records.write(effect, offset, claims));
            }
        }
    }

    pub(crate) fn check(&self, verdict: Result<(), String>) {
        self.oracle.known.lock().coverage.evaluated.count(Invariant::Leases);
        if let Err(what) = verdict {
            self.oracle.report_violation(Invariant::Leases.broken(what));
        }
    }
}

impl fmt::Debug for Holdings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Holdings").finish_non_exhaustive()
    }
}

impl Claim {
    /// Checks the lease that the task has got.
    pub(crate) fn granted(&self, lease: &Lease) {
        let Self { holdings, number } = self;
        let state = &mut *holdings.state.lock();
        // A process that was paused may get a lease that it has lost already.
        if lease.is_held() {
            let node = state.claims[number].node.clone();
            let verdict = state.check_grant(lease);
            holdings.check(verdict.map_err(|why| format!("{node} holds {lease:?}, {why}")));
            let case = match state.records {
                Some(_) => Case::GrantedLease,
                None => Case::RestoredLease,
            };
            holdings.oracle.known.lock().coverage.workload.add(case, 1);
        }
        state.claims.get_mut(number).expect("it is not dropped").lease = Some(lease.clone());
    }
}

impl Drop for Claim {
    fn drop(&mut self) {
        self.holdings.state.lock().claims.remove(&self.number);
    }
}

impl Claimed {
    pub(crate) fn holds(&self, name: &str) -> bool {
        self.name == name && self.lease.as_ref().is_some_and(Lease::is_held)
    }
}

impl State {
    fn check_grant(&mut self, lease: &Lease) -> Result<(), String> {
        let (name, token) = (lease.name(), lease.token());
        if let Some(other) = self.claims.values().find(|it| it.holds(name)) {
            return Err(format!("and so does {other:?}"));
        }
        if self.awaits_resume {
            return Err("although the restored journal was not resumed".to_owned());
        }
        if let Some(before) = self.highest.insert(name.to_owned(), token).filter(|it| *it >= token)
        {
            return Err(format!("after the token {before}"));
        }
        match self.records.as_ref().map(|records| records.tokens.get(name)) {
            Some(recorded) if recorded != Some(&token) => {
                Err(format!("and the journal has the token {recorded:?}"))
            }
            _ => Ok(()),
        }
    }
}

impl Records {
    fn check_prints(&self, effect: &Effect, offset: Offset) -> Result<(), String> {
        for event in effect.events.iter().filter(|event| &*event.name == Printed::NAME) {
            let printed: Printed = rmp_serde::from_slice(&event.payload).expect("it is a page");
            let recorded = self.tokens.get(&printed.lease);
            if recorded != Some(&printed.token) {
                return Err(format!(
                    "{printed:?} counts at {offset}, under the token {recorded:?}"
                ));
            }
        }
        Ok(())
    }

    fn write(
        &mut self,
        effect: &Effect,
        offset: Offset,
        claims: &BTreeMap<u64, Claimed>,
    ) -> Result<(), String> {
        for record in &effect.records {
            let Some(name) = record.key.as_str().strip_prefix(LEASE_PREFIX) else { continue };
            if let Some(holder) = claims.values().find(|it| it.holds(name)) {
                return Err(format!("the effect at {offset} ends the lease of {holder:?}"));
            }
            let Some(value) = &record.value else {
                self.tokens.remove(name);
                continue;
            };
            let token = token_base(value) + offset.0;
            self.tokens.insert(name.to_owned(), token);
            if let Some(before) = self.highest.insert(name.to_owned(), token)
                && before >= token
            {
                return Err(format!("`{name}` gets the token {token} after {before}, at {offset}"));
            }
        }
        Ok(())
    }
}

/// Reads the second field of a lease's record. It follows the format and the holder, and is absent if it is zero.
fn token_base(record: &[u8]) -> u64 {
    let [0x10, varint @ ..] = &record[10..] else { return 0 };
    let last = varint.iter().position(|byte| byte & 0x80 == 0).expect("the number ends");
    varint[..=last].iter().rev().fold(0, |base, byte| base << 7 | u64::from(byte & 0x7f))
}
