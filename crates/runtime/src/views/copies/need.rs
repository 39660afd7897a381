//! Decides whether a view needs a copy, and which copy is good enough.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga_core::Offset;
use catga_core::sorted::sort_by_key;
use catga_journal::RestorePoint;

use super::transfer::{Fetch, RETRY_PAUSE};
use crate::base::context::NodeContext;
use crate::command::lineage::Lineage;
use crate::views::provenance::Origin;
use crate::views::stored_view::{Contents, CopyError, StoredView, on_thread};

const LOG_TARGET: &str = "catga_runtime::upkeep::view_copies::need";

/// A view that would be incomplete with the files of this node.
pub(super) struct Need<'a> {
    node: &'a NodeContext,
    view: Arc<dyn StoredView>,
    own: Option<Contents>,
}

/// How good a copy is, the worst first. A view from a copy that is not proven has a finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Grade {
    Incomplete,
    InDoubt,
    Proven,
}

impl<'a> Need<'a> {
    /// None if `own` and the events after it give the complete view.
    pub(super) async fn of(
        node: &'a NodeContext,
        view: Arc<dyn StoredView>,
        own: Option<Contents>,
    ) -> Option<Self> {
        let this = Self { node, view, own };
        let is_needed = this.view.provenance().needs_forgotten
            && this.is_complete(this.own.as_ref()).await != Some(true);
        is_needed.then_some(this)
    }

    /// Checks the copy in `dir`, within the data directory. A restore point must lead from its journal to this one.
    pub(super) async fn check_restored(&self, dir: &Path) -> Result<(), CopyError> {
        let copy = self.inspect(dir).await?;
        let journal = &*self.node.journal;
        let point = RestorePoint::read(&*self.node.host.files(), dir.parent().unwrap_or(dir));
        let point = point.map_err(|error| CopyError::Unavailable(error.to_string()))?;
        let lineage = Lineage::read(journal).await;
        let earlier =
            lineage.map_err(|fault| CopyError::Unavailable(fault.to_string()))?.restores();
        let mut ends = vec![(journal.incarnation(), journal.applied().get())];
        ends.extend(earlier.iter().map(|end| (end.incarnation, end.offset)));
        ends.extend(point.map(|point| (point.from, Offset(point.upto))));
        let from = copy.proof.as_ref().map(|proof| proof.incarnation);
        if !ends.iter().any(|&(incarnation, end)| from == Some(incarnation) && copy.offset <= end) {
            return Err(unusable("it has effects that the backup does not have"));
        }
        self.grade(&copy).await.map(drop)
    }

    /// Writes the best copy that a member can give into `dir`.
    pub(super) async fn fetch(&self, dir: &Path, wait_until: Duration) -> Result<(), CopyError> {
        let node = self.node;
        let view = &*self.view;
        // Not at each start of a view that is known to be incomplete.
        let wait_until = if lacks(self.own.as_ref()) { Duration::ZERO } else { wait_until };
        let mut answered = vec![node.name.clone()];
        let mut offers = Vec::new();
        let mut errors = Vec::new();
        loop {
            let mut silent = Vec::new();
            for member in node.peers.as_ref().map(|peers| peers.members()).unwrap_or_default() {
                if answered.contains(&member.name) {
                    continue;
                }
                let fetch = Fetch { node, view, member: member.name.clone() };
                match self.grade_offer(&fetch).await {
                    // A follower has less to do.
                    Ok(grade) => offers.push(((grade, !member.is_leader), fetch)),
                    Err(CopyError::Unusable(why)) => errors.push(format!("{}: {why}", member.name)),
                    Err(CopyError::Unavailable(why)) => {
                        silent.push(format!("{}: {why}", member.name));
                        continue;
                    }
                }
                answered.push(member.name);
            }
            let is_last = silent.is_empty() || node.host.now() >= wait_until;
            sort_by_key(&mut offers, |(rank, _)| *rank);
            while let Some((_, fetch)) =
                offers.pop_if(|((it, _), _)| is_last || *it == Grade::Proven)
            {
                match self.download(&fetch, dir).await {
                    Ok(()) => return Ok(()),
                    Err(why) => errors.push(format!("{}: {why}", fetch.member)),
                }
            }
            if is_last {
                errors.append(&mut silent);
                return Err(unusable(&format!("no member has a usable copy: {errors:?}")));
            }
            node.host.sleep(RETRY_PAUSE).await;
        }
    }

    async fn grade_offer(&self, fetch: &Fetch<'_>) -> Result<Grade, CopyError> {
        let proof = fetch.offer().await?;
        self.grade(&Contents { offset: Offset(proof.offset), proof: Some(proof) }).await
    }

    async fn download(&self, fetch: &Fetch<'_>, dir: &Path) -> Result<(), CopyError> {
        tracing::info!(target: LOG_TARGET, member = %fetch.member, "fetching {}", self.view.provenance());
        match fetch.download(dir).await {
            // A member that has restarted meanwhile makes another copy.
            Err(CopyError::Unusable(_)) => fetch.download(dir).await?,
            downloaded => downloaded?,
        }
        self.grade(&self.inspect(dir).await?).await.map(drop)
    }

    async fn inspect(&self, dir: &Path) -> Result<Contents, CopyError> {
        let view = self.view.clone();
        let dir = dir.to_owned();
        on_thread(&*self.node.host, Box::pin(async move { view.inspect(&dir).await })).await
    }

    /// Fails unless `copy` is better than what this node has.
    async fn grade(&self, copy: &Contents) -> Result<Grade, CopyError> {
        let node = self.node;
        let provenance = self.view.provenance();
        let Some(proof) = copy.proof.as_ref().filter(|_| copy.offset > Offset::ZERO) else {
            return Err(unusable("it has stored nothing yet"));
        };
        if node.journal.applied().get() < copy.offset {
            let head = node.confirmed_head(node.limits.deadline).await;
            head.map_err(|fault| CopyError::Unavailable(fault.to_string()))?;
        }
        let grade = match provenance.origin(&*node.journal, copy.offset, Some(proof)).await {
            Origin::OtherJournal => return Err(unusable("it has effects that the journal lacks")),
            // No node starts with such a table.
            Origin::OtherEvents(name) if provenance.is_table() => {
                return Err(unusable(&format!("the fold of `{name}` was added or removed")));
            }
            Origin::OtherEvents(_) => Grade::Incomplete,
            _ if self.is_complete(Some(copy)).await == Some(false) => Grade::Incomplete,
            Origin::Same if proof.doubt.is_none() => Grade::Proven,
            Origin::Same | Origin::OtherCode(_) => Grade::InDoubt,
        };
        // A rebuild lacks all forgotten events, so any copy is better than none.
        if grade == Grade::Incomplete && self.own.is_some() {
            return Err(unusable("it is incomplete too"));
        }
        Ok(grade)
    }

    /// None if the history cannot be read.
    async fn is_complete(&self, stored: Option<&Contents>) -> Option<bool> {
        let journal = &*self.node.journal;
        let rest = (stored.map_or(Offset::ZERO, |it| it.offset), journal.applied().get());
        Some(!lacks(stored) && !self.view.provenance().has_forgotten(journal, rest).await.ok()?)
    }
}

fn lacks(stored: Option<&Contents>) -> bool {
    stored.and_then(|it| it.proof.as_ref()).is_some_and(|proof| proof.lacks.is_some())
}

fn unusable(why: &str) -> CopyError {
    CopyError::Unusable(why.to_owned())
}
