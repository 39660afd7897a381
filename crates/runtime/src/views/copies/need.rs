//! Decides whether a starting node needs a copy of a view, and gets a copy that is good enough.
//!
//! The node needs a copy if its stored view, plus the events that its journal still has, would not give the complete
//! view. For example, a new member has no checkpoint of `sales`, and the events of old orders are forgotten. The copy
//! comes either from a restored backup, or from the member that makes the best offer.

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

/// The need for a copy of one view, which would be incomplete with the files of this node.
pub(super) struct CopyNeed<'a> {
    node: &'a NodeContext,
    view: Arc<dyn StoredView>,
    /// What this node has stored of the view; none if it has nothing usable.
    own: Option<Contents>,
}

/// How good a copy is, from the worst to the best. A view that starts from a copy below `Proven` has a finding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Grade {
    /// The view would lack events.
    Incomplete,
    /// The view would be complete, but may be wrong. For example, other folds have made the copy.
    InDoubt,
    /// The copy is from this journal and these folds, and no event is known to be missing.
    Proven,
}

/// A member's offer of a copy that this node could use.
struct Offer<'a> {
    grade: Grade,
    /// Among offers of the same grade, that of a follower is preferred, since a follower has less to do than the
    /// leader.
    is_from_follower: bool,
    fetch: Fetch<'a>,
}

/// The last offset of one incarnation of the journal that is part of this node's history.
struct IncarnationEnd {
    incarnation: u64,
    offset: Offset,
}

impl<'a> CopyNeed<'a> {
    /// Returns none if the view needs no copy: either it needs no forgotten events, or this node's `own` files and the
    /// events after them give the complete view. If the history cannot be read, a copy counts as needed.
    pub(super) async fn of(
        node: &'a NodeContext,
        view: Arc<dyn StoredView>,
        own: Option<Contents>,
    ) -> Option<Self> {
        let this = Self { node, view, own };
        let is_needed = this.view.provenance().needs_forgotten
            && this.would_be_complete(this.own.as_ref()).await != Some(true);
        is_needed.then_some(this)
    }

    /// Checks that the copy which a restore has left in `dir` is usable. `dir` is a child of the data directory.
    ///
    /// Each restore begins a new incarnation of the journal, so the copy names an earlier incarnation. That incarnation
    /// must have led to this one, and the copy must not go beyond the backup that was restored.
    pub(super) async fn check_restored(&self, dir: &Path) -> Result<(), CopyError> {
        let copy = self.inspect(dir).await?;
        let journal = &*self.node.journal;
        let data_dir = dir.parent().unwrap_or(dir);
        let restore_point = RestorePoint::read(&*self.node.host.files(), data_dir)
            .map_err(|error| CopyError::Unavailable(error.to_string()))?;
        let earlier_restores = Lineage::read(journal)
            .await
            .map_err(|fault| CopyError::Unavailable(fault.to_string()))?
            .restores();

        let mut ends = vec![IncarnationEnd {
            incarnation: journal.incarnation(),
            offset: journal.applied().get(),
        }];
        for end in &earlier_restores {
            ends.push(IncarnationEnd { incarnation: end.incarnation, offset: end.offset });
        }
        // The lineage may not have the latest restore yet. Until it does, the restore point describes that restore.
        if let Some(point) = restore_point {
            ends.push(IncarnationEnd { incarnation: point.from, offset: Offset(point.upto) });
        }

        let copy_incarnation = copy.proof.as_ref().map(|proof| proof.incarnation);
        let is_within_history = ends
            .iter()
            .any(|end| copy_incarnation == Some(end.incarnation) && copy.offset <= end.offset);
        if !is_within_history {
            return Err(unusable("it has effects that the backup does not have"));
        }
        self.grade(&copy).await.map(drop)
    }

    /// Downloads the best copy that a member offers into `dir`.
    ///
    /// A proven copy is downloaded at once. A worse one is taken only when no better offer can come: once all members
    /// have answered, or at the time `wait_until`.
    pub(super) async fn fetch(&self, dir: &Path, wait_until: Duration) -> Result<(), CopyError> {
        let node = self.node;
        let view = &*self.view;
        // A view that is known to be incomplete gets here at every start, and must not delay each of them.
        let wait_until = if lacks_events(self.own.as_ref()) { Duration::ZERO } else { wait_until };
        // This node counts as having answered, so that it does not ask itself.
        let mut answered = vec![node.name.clone()];
        let mut offers = Vec::new();
        let mut errors = Vec::new();

        loop {
            // A silent member is asked again in the next round, so its error counts only in the last round.
            let mut errors_of_silent = Vec::new();
            for member in node.peers.as_ref().map(|peers| peers.members()).unwrap_or_default() {
                if answered.contains(&member.name) {
                    continue;
                }
                let fetch = Fetch { node, view, member: member.name.clone() };
                match self.grade_offer(&fetch).await {
                    Ok(grade) => {
                        offers.push(Offer { grade, is_from_follower: !member.is_leader, fetch })
                    }
                    Err(CopyError::Unusable(why)) => errors.push(format!("{}: {why}", member.name)),
                    Err(CopyError::Unavailable(why)) => {
                        errors_of_silent.push(format!("{}: {why}", member.name));
                        continue;
                    }
                }
                answered.push(member.name);
            }

            let is_last_round = errors_of_silent.is_empty() || node.host.now() >= wait_until;
            // The best offer comes last, where `pop_if` takes it.
            sort_by_key(&mut offers, |offer| (offer.grade, offer.is_from_follower));
            while let Some(offer) =
                offers.pop_if(|offer| is_last_round || offer.grade == Grade::Proven)
            {
                match self.download(&offer.fetch, dir).await {
                    Ok(()) => return Ok(()),
                    Err(why) => errors.push(format!("{}: {why}", offer.fetch.member)),
                }
            }

            if is_last_round {
                errors.append(&mut errors_of_silent);
                return Err(unusable(&format!("no member has a usable copy: {errors:?}")));
            }
            node.host.sleep(RETRY_PAUSE).await;
        }
    }

    /// Asks one member for an offer, and grades the copy that it describes.
    async fn grade_offer(&self, fetch: &Fetch<'_>) -> Result<Grade, CopyError> {
        let proof = fetch.offer().await?;
        self.grade(&Contents { offset: Offset(proof.offset), proof: Some(proof) }).await
    }

    /// Downloads a copy into `dir`, verifies it, and grades it again, since it may differ from the offer.
    async fn download(&self, fetch: &Fetch<'_>, dir: &Path) -> Result<(), CopyError> {
        tracing::info!(target: LOG_TARGET, member = %fetch.member, "fetching {}", self.view.provenance());
        match fetch.download(dir).await {
            // A member that restarts during the download loses its copy. A second download gets a new one.
            Err(CopyError::Unusable(_)) => fetch.download(dir).await?,
            downloaded => downloaded?,
        }
        let copy = self.inspect(dir).await?;
        self.grade(&copy).await.map(drop)
    }

    /// Verifies the copy in `dir` on another thread.
    async fn inspect(&self, dir: &Path) -> Result<Contents, CopyError> {
        let view = self.view.clone();
        let dir = dir.to_owned();
        on_thread(&*self.node.host, Box::pin(async move { view.inspect(&dir).await })).await
    }

    /// Says how good `copy` is. Fails if this node cannot use the copy, or if its own files are no worse.
    async fn grade(&self, copy: &Contents) -> Result<Grade, CopyError> {
        let node = self.node;
        let provenance = self.view.provenance();
        let proof = match &copy.proof {
            Some(proof) if copy.offset > Offset::ZERO => proof,
            _ => return Err(unusable("it has stored nothing yet")),
        };
        // This node's journal may only be lagging. It must catch up before it can tell whether it has the copy's
        // effects.
        if node.journal.applied().get() < copy.offset {
            let head = node.confirmed_head(node.limits.deadline).await;
            head.map_err(|fault| CopyError::Unavailable(fault.to_string()))?;
        }

        let grade = match provenance.origin(&*node.journal, copy.offset, Some(proof)).await {
            Origin::OtherJournal => return Err(unusable("it has effects that the journal lacks")),
            // Such a table would prevent the start of this node.
            Origin::OtherEvents(name) if provenance.is_table() => {
                return Err(unusable(&format!("the fold of `{name}` was added or removed")));
            }
            Origin::OtherEvents(_) => Grade::Incomplete,
            _ if self.would_be_complete(Some(copy)).await == Some(false) => Grade::Incomplete,
            Origin::Same if proof.doubt.is_none() => Grade::Proven,
            Origin::Same | Origin::OtherCode(_) => Grade::InDoubt,
        };
        // An incomplete copy is accepted only by a node without files. That node would otherwise rebuild the view, and
        // lack all forgotten events.
        if grade == Grade::Incomplete && self.own.is_some() {
            return Err(unusable("it is incomplete too"));
        }
        Ok(grade)
    }

    /// Says whether `stored` and the later events in this node's journal give the complete view. Without `stored`, the
    /// journal must have all events of the view. Returns none if the history cannot be read.
    async fn would_be_complete(&self, stored: Option<&Contents>) -> Option<bool> {
        let journal = &*self.node.journal;
        let stored_upto = stored.map_or(Offset::ZERO, |stored| stored.offset);
        let later_events = (stored_upto, journal.applied().get());
        if lacks_events(stored) {
            return Some(false);
        }
        let has_forgotten =
            self.view.provenance().has_forgotten(journal, later_events).await.ok()?;
        Some(!has_forgotten)
    }
}

/// True if the proof of `stored` says that the view lacks events.
fn lacks_events(stored: Option<&Contents>) -> bool {
    let proof = stored.and_then(|stored| stored.proof.as_ref());
    proof.is_some_and(|proof| proof.lacks.is_some())
}

fn unusable(why: &str) -> CopyError {
    CopyError::Unusable(why.to_owned())
}
