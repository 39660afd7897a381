//! Decides whether a starting node needs a copy of a view, and gets a copy that is good enough.
//!
//! A *copy* is a set of the view's files, taken at some offset. The node needs one if its own files, plus the events
//! still in its journal, would not give the complete view. For example, a new member has no checkpoint of `sales`, and
//! retention has forgotten the events of old orders.
//!
//! The copy comes either from a restored backup or from another member. Each member first sends an *offer*: the *proof*
//! that its copy would have. A proof records which journal and which folds made a view, up to which offset, and whether
//! the view is known to lack events. The node grades the offers, and downloads the best.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga_journal::RestorePoint;
use catga_vocabulary::Offset;

use super::transfer::{Fetch, RETRY_PAUSE};
use crate::base::context::NodeContext;
use crate::command::lineage::Lineage;
use crate::read_models::provenance::Origin;
use crate::read_models::stored_view::{Contents, CopyError, StoredView, on_thread};

/// A view for which this node needs a copy, because its own files and its journal would leave the view incomplete.
pub(super) struct CopyNeed<'a> {
    node: &'a NodeContext,
    view: Arc<dyn StoredView>,
    /// The offset and the proof of this node's own files; `None` if it has no usable files for the view.
    own: Option<Contents>,
}

/// How good a copy is, from the worst to the best. A copy below `Proven` has a finding, or refuses the start.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Grade {
    /// The view would lack events.
    Incomplete,
    /// The view would be complete, but may be wrong. For example, the code of a fold has changed since the copy was
    /// made.
    InDoubt,
    /// The copy was made from this journal with the same folds as this node has, and no event is known to be missing.
    Proven,
}

/// A member's offer of a copy that this node could use.
struct Offer<'a> {
    grade: Grade,
    /// Breaks ties between offers of the same grade: a follower is preferred, since it is less busy than the leader.
    is_from_follower: bool,
    fetch: Fetch<'a>,
}

/// How much of one incarnation of the journal belongs to this node's history: the effects up to `offset`. Each restore
/// from a backup begins a new *incarnation*, which keeps the former one's effects up to the end of that backup.
struct IncarnationEnd {
    incarnation: u64,
    offset: Offset,
}

impl<'a> CopyNeed<'a> {
    /// Returns `None` if the view needs no copy: either it declares `needs_forgotten = false`, or this node's `own`
    /// files and the events after them give the complete view. If the journal cannot be read to find that out, this
    /// assumes that a copy is needed.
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
    /// The copy may include only effects that this journal has too. For example, if the restored backup of incarnation
    /// A ends at offset 100, a copy of A at offset 90 passes. A copy of A at offset 110 fails, and so does a copy of an
    /// incarnation from which this journal does not descend.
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
        // Add the latest restore from the `RestorePoint` file that it has left in the data directory. `Lineage`, the
        // journal's own list of restores, may not include that restore yet.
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
    /// A copy graded [`Grade::Proven`] is downloaded at once. For a lower grade, this first waits for better offers:
    /// until all members have answered, but no longer than `wait_until`.
    pub(super) async fn fetch(&self, dir: &Path, wait_until: Duration) -> Result<(), CopyError> {
        let node = self.node;
        let view = &*self.view;
        // Do not wait for silent members if the view is already known to be incomplete: that would delay every start.
        let wait_until = if lacks_events(self.own.as_ref()) { Duration::ZERO } else { wait_until };
        // The members that need not be asked again. This node is listed from the start, so that it does not ask itself.
        let mut answered = vec![node.name.clone()];
        let mut offers = Vec::new();
        let mut errors = Vec::new();

        loop {
            // The errors of members that do not answer in this round. Those members are asked again, so only the last
            // round's list goes into the final error.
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
            // Sort from worst to best, since `pop_if` takes the last offer first.
            offers.sort_by_key(|offer| (offer.grade, offer.is_from_follower));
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
        tracing::info!(member = %fetch.member, "fetching {}", self.view.provenance());
        match fetch.download(dir).await {
            // Try once more. The member may have restarted during the download, and lost the copy that it was sending.
            // A second download makes it create a new copy.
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

    /// Says how good `copy` is. Fails if this node cannot use the copy, or if the copy is incomplete and the node
    /// already has files of its own.
    async fn grade(&self, copy: &Contents) -> Result<Grade, CopyError> {
        let node = self.node;
        let provenance = self.view.provenance();
        let proof = match &copy.proof {
            Some(proof) if copy.offset > Offset::ZERO => proof,
            _ => return Err(unusable("it has stored nothing yet")),
        };
        // If the copy is ahead of this node's journal, let the journal catch up first. Otherwise a journal that merely
        // lags would seem to lack the copy's effects.
        if node.journal.applied().get() < copy.offset {
            let head = node.confirmed_head(node.limits.deadline).await;
            head.map_err(|fault| CopyError::Unavailable(fault.to_string()))?;
        }

        let grade = match provenance.origin(&*node.journal, copy.offset, Some(proof)).await {
            Origin::OtherJournal => return Err(unusable("it has effects that the journal lacks")),
            _ if self.would_be_complete(Some(copy)).await == Some(false) => Grade::Incomplete,
            Origin::Same if proof.doubt.is_none() => Grade::Proven,
            Origin::Same | Origin::OtherCode(_) => Grade::InDoubt,
        };
        // Accept an incomplete copy only if this node has no files of its own. The copy then beats the alternative, a
        // rebuild that would lack all forgotten events.
        if grade == Grade::Incomplete && self.own.is_some() {
            return Err(unusable("it is incomplete too"));
        }
        Ok(grade)
    }

    /// Says whether the view would be complete if this node started from the files `stored` and folded the later events
    /// in its journal. If `stored` is `None`, the journal must still have all of the view's events. Returns `None` if
    /// the journal cannot be read.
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
