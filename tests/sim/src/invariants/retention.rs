//! I21: the history of a node lacks only events before the end or a new beginning of their stream, whatever was
//! compacted, repaired or restored. No node decrypts the data of an erased person, and no disk has any in the clear.
//!
//! *Source.* The rules of retention and of personal data in the manual. *Observed:* all events of each node, their
//! decrypted values, and the files of each machine. *When:* at the end, after the restart of all nodes, and after a
//! restore.

use std::collections::BTreeSet;
use std::sync::Arc;

use catga::prelude::*;
use catga_testkit::disk::SimDisk;

use super::Invariant;
use crate::Violation;
use crate::workload::accounts::{Change, name_of};
use crate::workload::coverage::Case;
use crate::workload::history::{Entry, Happened, History};
use crate::workload::tenants::{as_tenant, tenant_of};
use crate::workload::world::{SECRET, World};

/// The events that may be forgotten.
pub(crate) struct Forgettable {
    /// One flag for each entry of the history.
    pub(super) flags: Vec<bool>,
    tokens: BTreeSet<u64>,
}

impl Forgettable {
    pub(crate) fn of(history: &History) -> Self {
        let (mut bounded, mut flags, mut tokens) = (BTreeSet::new(), Vec::new(), BTreeSet::new());
        for Entry { event, what, .. } in history.entries().rev() {
            let may = bounded.contains(&event.stream);
            flags.push(may);
            if let Happened::Changed(changed) = what {
                tokens.extend(may.then_some(changed.token));
                let is_boundary = matches!(changed.change, Change::Carry | Change::Close);
                bounded.extend(is_boundary.then_some(&event.stream));
            }
        }
        flags.reverse();
        Self { flags, tokens }
    }

    pub(crate) fn has(&self, token: u64) -> bool {
        self.tokens.contains(&token)
    }

    pub(crate) fn count(&self) -> usize {
        self.flags.iter().filter(|may| **may).count()
    }
}

/// Compares the events of `node` with the history, and returns how many it has forgotten.
pub(crate) async fn check_history_of(
    node: Node,
    world: Arc<World>,
) -> Result<Result<usize, Violation>, Fault> {
    let (mut reader, mut shown) =
        (node.events().all_tenants().local().even_if_incomplete(), Vec::new());
    let upto = node.position().offset;
    loop {
        let page = reader.page(1000).await?;
        shown.extend(page.events.into_iter().filter(|event| !event.name.starts_with("catga.")));
        if !page.has_more {
            break;
        }
        reader = reader.resume(page.next);
    }
    let history = world.history.lock();
    let entries = history.entries().zip(Forgettable::of(&history).flags);
    let mut shown = shown.iter().filter(|event| event.meta.position.offset <= upto).peekable();
    let mut forgotten = 0;
    world.oracle.known.lock().coverage.evaluated.count(Invariant::Retention);
    for (entry, may_be_forgotten) in entries.take_while(|(entry, _)| entry.offset <= upto) {
        match shown.next_if(|event| entry.is(event)) {
            Some(_) => {}
            None if may_be_forgotten => forgotten += 1,
            None => {
                let Entry { offset, event, .. } = entry;
                let what =
                    format!("{} lacks the event of {} at {offset}", node.name(), event.stream);
                return Ok(Err(Invariant::Retention.broken(what)));
            }
        }
    }
    let surplus = |event: &catga::RecordedEvent| {
        Invariant::Retention.broken(format!(
            "{} has the unknown event {:?}",
            node.name(),
            event.meta
        ))
    };
    Ok(shown.next().map_or(Ok(forgotten), |event| Err(surplus(event))))
}

/// Checks that `node` decrypts the names of all people except the `erased` ones. The other tenant has the same ids.
pub(crate) async fn check_people(
    node: Node,
    world: Arc<World>,
    erased: BTreeSet<u64>,
) -> Result<Result<(), Violation>, Fault> {
    let owners: Vec<_> = world.history.lock().changes().filter_map(|it| it.owner.clone()).collect();
    for (person, name) in owners {
        let shown = as_tenant(tenant_of(person), node.people().decrypt(&name)).await?;
        let expected = (!erased.contains(&person)).then(|| name_of(person));
        if shown != expected {
            let what = format!("{} shows {shown:?} in place of {expected:?}", node.name());
            return Ok(Err(Invariant::Retention.broken(what)));
        }
        world.count(Case::ErasedValue, usize::from(shown.is_none()));
    }
    Ok(Ok(()))
}

pub(crate) fn has_secret(file: &[u8]) -> bool {
    memchr::memmem::find(&catga_journal::segment::decompressed(file), SECRET.as_bytes()).is_some()
}

pub(crate) fn check_no_secret(machine: &str, disk: &SimDisk) -> Result<(), Violation> {
    match disk.paths().into_iter().find(|path| disk.contents(path).is_ok_and(|it| has_secret(&it)))
    {
        Some(path) => Err(Invariant::Retention
            .broken(format!("{} of {machine} has personal data in the clear", path.display()))),
        None => Ok(()),
    }
}
