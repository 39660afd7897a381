//! I2, I5 and I11 for direct appends: each has all its events in the history once, at its expected version and where
//! its answer says. One that got `wrong-version` has none, and its stream had another version.
//!
//! *Source.* The expected versions and idempotent appends of EventStoreDB. *Observed:* the effects that the engines
//! count, and the answers of the [clients](crate::workload::meters). *When:* at the end of a run, and after its restore.

use std::collections::BTreeMap;

use catga::history::Offset;

use super::Invariant;
use crate::workload::coverage::Case;
use crate::workload::history::{Happened, History};
use crate::workload::meters::{Append, AppendAnswer};
use crate::{Coverage, Violation};

#[derive(Clone, Copy, Debug)]
pub(crate) struct AnsweredAppend {
    pub(crate) append: Append,
    pub(crate) answer: AppendAnswer,
    /// The version of the stream when the answer arrived.
    pub(crate) version_then: u64,
}

impl AnsweredAppend {
    /// False if it has no events, in a journal that has the effects of the faults up to `kept`.
    pub(crate) fn is_within(&self, kept: Offset) -> bool {
        matches!(self.answer, AppendAnswer::Appended { offset, .. } if offset <= kept)
    }
}

/// A restore has removed the effects after `kept`.
pub(crate) fn check_appends(
    history: &History,
    answered: &[AnsweredAppend],
    kept: Offset,
    coverage: &mut Coverage,
) -> Result<(), Violation> {
    let (mut versions, mut recorded) = (BTreeMap::new(), BTreeMap::<_, Vec<_>>::new());
    for entry in history.entries() {
        if let Happened::Read(reading) = &entry.what {
            let version = versions.entry(reading.meter).or_insert(0_u64);
            *version += 1;
            recorded.entry(reading.token).or_default().push((entry.offset, *version, reading.part));
        }
    }
    for it in answered {
        let (Append { token, parts, expected, .. }, answer) = (it.append, it.answer);
        let events = recorded.remove(&token).unwrap_or_default();
        let mut expect = |holds: bool, invariant: Invariant| {
            coverage.evaluated.count(invariant);
            let what = || format!("{it:?} has these offsets, versions and parts: {events:?}");
            if holds { Ok(()) } else { Err(invariant.broken(what())) }
        };
        let count = if it.is_within(kept) { parts } else { 0 };
        expect(events.len() as u64 == count, Invariant::ExactlyOnce)?;
        let AppendAnswer::Appended { offset, version } = answer else {
            expect(expected.is_some_and(|at| at != it.version_then), Invariant::Replies)?;
            coverage.workload.add(Case::WrongVersion, 1);
            continue;
        };
        let before = version.saturating_sub(parts);
        let told = (0..count).map(|part| (offset, before + part + 1, part));
        expect(told.eq(events.iter().copied()), Invariant::Replies)?;
        expect(expected.is_none_or(|at| at == before), Invariant::Conflicts)?;
        coverage.workload.add(Case::DirectAppend, 1);
    }
    Ok(())
}
