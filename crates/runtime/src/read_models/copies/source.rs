//! Makes and keeps the copies of one view, for backups and for other members.
//!
//! A *copy* is the view's files at some offset. A copy plus the events after it gives the current view, so the same
//! copy is reused as long as those events are kept. Retention may forget an event once it is *due* (its time to be kept
//! is over) and this node has *released* it (agreed to forget it). Releasing an event after the copy's offset makes the
//! copy *outdated*.
//!
//! A copy delays that release in two ways:
//! - A new copy is *protected*: retention leaves it usable for 20 times as long as it took to make. Otherwise the node
//!   might be making copies all the time.
//! - A large copy that a backup has used [*delays*](CopySource::pinned_after) forgetting for up to four hours. A
//!   backup sends only the pieces of a file that have changed, but a new copy of a table with random keys differs in
//!   nearly all pieces. During this *pin*, all backups share one copy, which is therefore sent only once.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_host::File;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::{Offset, StreamName};
use parking_lot::Mutex;

use crate::base::context::NodeContext;
use crate::base::supervisor::{Work, WorkKind};
use crate::read_models::stored_view::{CopyError, StoredView};

/// How long an unused copy is kept, unless it delays forgetting.
const IDLE_MAX: Duration = Duration::from_mins(5);

/// How long a copy may be reused after its protection has ended. This bounds the events that a restore must fold, and
/// the time since the copy was verified.
const AGE_MAX: Duration = Duration::from_hours(24);

/// How long a copy is protected, as a multiple of the time that it took to make. So making copies uses about 5% of a
/// core at most.
const PROTECTION_FACTOR: u32 = 20;

/// A copy delays forgetting for one minute per 128 KiB of its size. So backups send new copies of a view at about
/// 128 KiB a minute, or 190 MB a day. A view below 128 KiB delays nothing.
const BYTES_PER_PINNED_MINUTE: u64 = 128 << 10;

/// The longest pin, which a view of 30 MiB reaches.
const PINNED_MINUTES_MAX: u64 = 4 * 60;

/// Provides the copies of one view.
pub(super) struct CopySource {
    node: Arc<NodeContext>,
    pub(super) view: Arc<dyn StoredView>,
    /// Caches [`StoredView::file_names`].
    file_names: OnceLock<Vec<String>>,
    state: Mutex<State>,
    /// Locked while a copy is being made. After a failed attempt, it contains the error until a caller takes it.
    making: Arc<tokio::sync::Mutex<Option<CopyError>>>,
    /// Reports to the supervisor whether backups get their copy. Created for the first backup that needs one.
    backup_work: OnceLock<Work>,
}

#[derive(Default)]
struct State {
    /// The highest offset up to which retention wants to forget events in the view's categories. A category of streams,
    /// such as `order`, belongs to the view if the view folds any of its events.
    due: Offset,
    /// The offset up to which this process has released such events. It never exceeds `due`.
    released: Offset,
    /// The newest copy is last. The older ones stay for the members that are still downloading them.
    copies: Vec<ViewCopy>,
}

/// The open files of a view as they were at one moment.
#[derive(Clone)]
pub(super) struct ViewCopy {
    /// A random number by which a member asks for further parts of this copy. It is never zero, since zero means
    /// "no copy" in a transfer.
    pub(super) id: u64,
    /// In the order of [`StoredView::file_names`].
    pub(super) files: Vec<Arc<dyn File>>,
    /// A node that starts from this copy needs only the events after this offset.
    complete_upto: Offset,
    /// Retention does not outdate the copy before this time.
    protected_until: Duration,
    /// When a backup or a member last asked for the copy.
    used_at: Duration,
    /// True once a member has begun to download the copy.
    is_fetched: bool,
    /// True once a backup has used the copy.
    is_backed_up: bool,
    /// The copy delays forgetting until this time, but only if a backup has used it.
    pin_end: Duration,
}

impl ViewCopy {
    fn is_pinned(&self, now: Duration) -> bool {
        self.is_backed_up && now < self.pin_end
    }
}

impl CopySource {
    pub(super) fn new(node: Arc<NodeContext>, view: Arc<dyn StoredView>) -> Arc<Self> {
        Arc::new(Self {
            node,
            view,
            file_names: OnceLock::new(),
            state: Mutex::default(),
            making: Arc::default(),
            backup_work: OnceLock::new(),
        })
    }

    /// The names of the files of a copy; empty if the view cannot be copied.
    pub(super) fn file_names(&self) -> &[String] {
        self.file_names.get_or_init(|| self.view.file_names())
    }

    /// True if a rebuild may be incomplete, because events in the view's categories are forgotten or released.
    pub(super) async fn is_irreplaceable(&self) -> bool {
        let has_released = self.state.lock().released > Offset::ZERO;
        has_released || self.view.provenance().forgotten.may_exist(&*self.node.journal).await
    }

    /// Notes that the events of `stream` before `offset` are due, if the stream is in one of the view's categories.
    pub(super) fn note_due(&self, stream: &StreamName, offset: Offset) {
        let mut state = self.state.lock();
        if offset > state.due && self.view.provenance().forgotten.watches(stream) {
            state.due = offset;
        }
    }

    /// How long retention must wait before it releases the due events. That is zero, unless the release would outdate a
    /// copy that is still protected. Returns `None` if all due events are released already.
    pub(super) fn pause_before_release(&self) -> Option<Duration> {
        let state = self.state.lock();
        if state.due <= state.released {
            return None;
        }
        let protected_until = match state.copies.last() {
            Some(copy) if copy.complete_upto < state.due => copy.protected_until,
            _ => Duration::ZERO,
        };
        Some(protected_until.saturating_sub(self.node.host.now()))
    }

    /// The offset after which retention should keep all events, so that backups can go on sharing the newest copy.
    ///
    /// Returns `None` if that copy does not delay forgetting, or is outdated already. Also returns `None` if the
    /// copy already includes all due events, since forgetting those does it no harm. That is the usual case if, say,
    /// streams become due only 30 days after their end.
    pub(super) fn pinned_after(&self) -> Option<Offset> {
        let state = self.state.lock();
        let copy = state.copies.last()?;
        let would_be_outdated =
            state.released <= copy.complete_upto && copy.complete_upto < state.due;
        let is_pinning = would_be_outdated && copy.is_pinned(self.node.host.now());
        is_pinning.then_some(copy.complete_upto)
    }

    /// Notes that the due events up to `upto` may be forgotten from now on.
    pub(super) fn release(&self, upto: Offset) {
        let mut state = self.state.lock();
        state.released = state.released.max(upto.min(state.due));
    }

    /// Returns a copy for a backup, or `None` if no copy can be made. The supervisor reports such a failure until a
    /// later backup gets its copy.
    pub(super) async fn copy_for_backup(self: &Arc<Self>) -> Option<ViewCopy> {
        let name = format!("backing up {}", self.view.provenance().name);
        let work =
            self.backup_work.get_or_init(|| self.node.supervisor.work(WorkKind::Task, &name));

        // Ask for a copy that already includes all released events: any of them may be forgotten before the journal is
        // backed up.
        let forgotten_upto = Offset(u64::MAX);
        match self.copy(forgotten_upto).await {
            Ok(copy) => {
                self.note_backed_up(copy.id);
                work.advanced();
                Some(copy)
            }
            Err(error) => {
                _ = work.failed(&error);
                None
            }
        }
    }

    fn note_backed_up(&self, id: u64) {
        let mut state = self.state.lock();
        if let Some(copy) = state.copies.iter_mut().find(|copy| copy.id == id) {
            copy.is_backed_up = true;
        }
    }

    /// Returns a copy for a receiver whose journal has all events after `forgotten_upto`. Reuses the newest copy if
    /// possible, and otherwise makes a new one.
    ///
    /// A new copy is completed even if this future is dropped, so a caller that has timed out gets it at its next call.
    pub(super) async fn copy(
        self: &Arc<Self>,
        forgotten_upto: Offset,
    ) -> Result<ViewCopy, CopyError> {
        // The guard of `making` is moved into the thread that makes the copy. So the next pass of this loop waits for
        // that thread, and then finds either its error or its copy.
        loop {
            let mut failure = self.making.clone().lock_owned().await;
            if let Some(error) = failure.take() {
                return Err(error);
            }
            if let Some(copy) = self.reuse(forgotten_upto) {
                return Ok(copy);
            }

            // Store an error in advance, in case the thread ends without a result. Otherwise the thread overwrites it.
            *failure = Some(CopyError::Unavailable("its thread has ended".to_owned()));
            let this = self.clone();
            let task = async move { *failure = this.make().await.err() };
            drop(self.node.host.spawn_behind("view copy", Box::pin(task)));
        }
    }

    /// Returns the copy `id` for a member that downloads a part of it, and notes that use. Returns `None` if the copy
    /// has been dropped.
    pub(super) fn copy_for_download(&self, id: u64) -> Option<ViewCopy> {
        let mut state = self.state.lock();
        let copy = state.copies.iter_mut().find(|copy| copy.id == id)?;
        copy.used_at = self.node.host.now();
        copy.is_fetched = true;
        Some(copy.clone())
    }

    /// Drops the copies that have been idle for [`IDLE_MAX`] and do not delay forgetting.
    pub(super) fn drop_unused(&self) {
        let now = self.node.host.now();
        let is_unused = |copy: &ViewCopy| now >= copy.used_at + IDLE_MAX && !copy.is_pinned(now);
        let unused = self.take_copies(&is_unused);
        if !unused.is_empty() {
            // Close the files on a background thread. If a file has been deleted, closing it frees its disk space,
            // which can block for a large file.
            drop(self.node.host.spawn_behind("view copy", Box::pin(async move { drop(unused) })));
        }
    }

    /// Removes the copies that `selects` accepts. They are returned, so that their files are closed outside of the
    /// lock.
    fn take_copies(&self, selects: &dyn Fn(&ViewCopy) -> bool) -> Vec<ViewCopy> {
        self.state.lock().copies.extract_if(.., |copy| selects(copy)).collect()
    }

    /// Returns the newest copy, unless it is too old, or needs an event that the receiver may lack.
    fn reuse(&self, forgotten_upto: Offset) -> Option<ViewCopy> {
        let mut state = self.state.lock();
        let now = self.node.host.now();
        // The copy must include every event of the view that the receiver may have forgotten. Such an event is at or
        // before `forgotten_upto`, and this node has released it.
        let needed_upto = state.released.min(forgotten_upto);
        let copy = state.copies.last_mut()?;
        let is_current =
            copy.complete_upto >= needed_upto || Failpoint::OutdatedViewCopy.is_active();
        if !is_current || now >= copy.protected_until + AGE_MAX {
            return None;
        }
        copy.used_at = now;
        Some(copy.clone())
    }

    /// Makes a new copy, and adds it as the newest one. Blocks.
    async fn make(&self) -> Result<(), CopyError> {
        // Drop the older copies to free disk space, except those that a member has begun to download.
        drop(self.take_copies(&|copy| !copy.is_fetched));

        let host = &self.node.host;
        let released = self.state.lock().released;
        let began = host.now();
        // The copy is complete at least up to `released`, since retention releases only events that the stored view no
        // longer needs. Read the offset before copying: the view may advance meanwhile, and the offset must not claim
        // more than the copied files include.
        let complete_upto = self.view.complete_upto().max(released);
        let files = self.view.copy().await?;

        let id = host.random().max(1);
        let made_at = host.now();
        // Count a file as empty if its length cannot be read. A backup that uses the file runs into that error later.
        let bytes: u64 = files.iter().map(|file| file.len().unwrap_or(0)).sum();
        let copy = ViewCopy {
            id,
            files,
            complete_upto,
            protected_until: made_at + (made_at - began) * PROTECTION_FACTOR,
            used_at: made_at,
            is_fetched: false,
            is_backed_up: false,
            pin_end: made_at + pin_time(bytes),
        };
        self.state.lock().copies.push(copy);
        Ok(())
    }
}

/// How long a copy of this size delays forgetting.
fn pin_time(bytes: u64) -> Duration {
    Duration::from_mins((bytes / BYTES_PER_PINNED_MINUTE).min(PINNED_MINUTES_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_view_delays_no_forgetting_and_a_huge_one_four_hours() {
        let minutes = [100_000, 4 << 20, 1 << 40].map(|bytes| pin_time(bytes).as_secs() / 60);
        assert_eq!(minutes, [0, 32, 240]);
    }
}
