//! Makes and keeps the copies of one view.
//!
//! A copy with the events after it gives the current view. So it is used again until one of those may be forgotten.
//!
//! A new copy of a table with random keys differs in nearly all pieces, so the next backup sends it whole. A copy that
//! backups use therefore [holds](Source::held_after) forgetting for a while, and they all share its pieces.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use catga_core::{Offset, StreamName};
use catga_host::File;
use catga_journal::failpoints::Failpoint;
use parking_lot::Mutex;

use crate::base::context::NodeContext;
use crate::base::supervisor::{Work, WorkKind};
use crate::views::stored_view::{CopyError, StoredView};

/// How long an unused copy is kept, unless it holds forgetting.
const IDLE_MAX: Duration = Duration::from_mins(5);

/// Bounds what a restore must fold, and the time since a copy was verified.
const AGE_MAX: Duration = Duration::from_hours(24);

/// Retention outdates a copy only after this many times its duration, so that copies use 5% of a core.
const PACE_FACTOR: u32 = 20;

/// A copy holds forgetting for one minute for each so many bytes. A view then adds about 190 MB to a day of backups,
/// and a smaller view delays nothing.
const BYTES_PER_HELD_MINUTE: u64 = 128 << 10;

/// The longest hold, which a view of 30 MiB reaches.
const HELD_MINUTES_MAX: u64 = 4 * 60;

pub(super) struct Source {
    node: Arc<NodeContext>,
    pub(super) view: Arc<dyn StoredView>,
    file_names: OnceLock<Vec<String>>,
    state: Mutex<State>,
    /// Held while a copy is made. It has the error of the last attempt until a caller takes it.
    making: Arc<tokio::sync::Mutex<Option<CopyError>>>,
    work: OnceLock<Work>,
}

#[derive(Default)]
struct State {
    /// The newest due event in the view's categories.
    due: Offset,
    /// Up to where this process has let such events be forgotten.
    released: Offset,
    /// The newest one is last. The others stay for the members that fetch them.
    copies: Vec<ViewCopy>,
}

#[derive(Clone)]
pub(super) struct ViewCopy {
    /// Never zero.
    pub(super) id: u64,
    pub(super) files: Vec<Arc<dyn File>>,
    /// It needs no event up to here.
    covers: Offset,
    /// Retention does not outdate it before this time.
    protected_until: Duration,
    used_at: Duration,
    is_fetched: bool,
    is_backed_up: bool,
    /// If a backup has used it, it holds forgetting until this time.
    hold_end: Duration,
}

impl ViewCopy {
    fn holds_forgetting(&self, now: Duration) -> bool {
        self.is_backed_up && now < self.hold_end
    }
}

impl Source {
    pub(super) fn new(node: Arc<NodeContext>, view: Arc<dyn StoredView>) -> Arc<Self> {
        let (file_names, state, making, work) = Default::default();
        Arc::new(Self { node, view, file_names, state, making, work })
    }

    pub(super) fn file_names(&self) -> &[String] {
        self.file_names.get_or_init(|| self.view.file_names())
    }

    /// True if events of the view's categories are forgotten, or can be at any time.
    pub(super) async fn is_irreplaceable(&self) -> bool {
        let has_released = self.state.lock().released > Offset::ZERO;
        has_released || self.view.provenance().forgotten.may_exist(&*self.node.journal).await
    }

    pub(super) fn note_due(&self, stream: &StreamName, offset: Offset) {
        let mut state = self.state.lock();
        if offset > state.due && self.view.provenance().forgotten.watches(stream) {
            state.due = offset;
        }
    }

    /// None if all due events are released.
    pub(super) fn pause_before_release(&self) -> Option<Duration> {
        let state = self.state.lock();
        let outdated = state.copies.last().filter(|copy| copy.covers < state.due);
        let until = outdated.map_or(Duration::ZERO, |copy| copy.protected_until);
        (state.due > state.released).then(|| until.saturating_sub(self.node.host.now()))
    }

    /// The offset after which backups need all events, so that they can go on sharing their copy. None if no such
    /// event is due, as with `ended = "30d"`.
    pub(super) fn held_after(&self) -> Option<Offset> {
        let state = self.state.lock();
        let copy = state.copies.last()?;
        let would_be_outdated = state.released <= copy.covers && copy.covers < state.due;
        (would_be_outdated && copy.holds_forgetting(self.node.host.now())).then_some(copy.covers)
    }

    pub(super) fn release(&self, upto: Offset) {
        let mut state = self.state.lock();
        state.released = state.released.max(upto.min(state.due));
    }

    /// The supervisor reports a failure, until a later backup gets its copy.
    pub(super) async fn copy_for_backup(self: &Arc<Self>) -> Option<ViewCopy> {
        let name = format!("backing up {}", self.view.provenance().name);
        let work = self.work.get_or_init(|| self.node.supervisor.work(WorkKind::Task, &name));
        let copy = self.copy(Offset(u64::MAX)).await;
        match &copy {
            Ok(copy) => {
                self.note_backed_up(copy.id);
                work.advanced();
            }
            Err(error) => _ = work.failed(error),
        }
        copy.ok()
    }

    fn note_backed_up(&self, id: u64) {
        let mut state = self.state.lock();
        if let Some(copy) = state.copies.iter_mut().find(|copy| copy.id == id) {
            copy.is_backed_up = true;
        }
    }

    /// A copy for a journal that has all events after `forgotten_upto`. It is made even if the future is dropped.
    pub(super) async fn copy(
        self: &Arc<Self>,
        forgotten_upto: Offset,
    ) -> Result<ViewCopy, CopyError> {
        loop {
            let mut failure = self.making.clone().lock_owned().await;
            if let Some(error) = failure.take() {
                return Err(error);
            }
            if let Some(copy) = self.reuse(forgotten_upto) {
                return Ok(copy);
            }
            *failure = Some(CopyError::Unavailable("its thread has ended".to_owned()));
            let this = self.clone();
            let task = async move { *failure = this.make().await.err() };
            drop(self.node.host.spawn_behind("view copy", Box::pin(task)));
        }
    }

    /// The copy `id`, which a member fetches.
    pub(super) fn fetched(&self, id: u64) -> Option<ViewCopy> {
        let mut state = self.state.lock();
        let copy = state.copies.iter_mut().find(|copy| copy.id == id)?;
        (copy.used_at, copy.is_fetched) = (self.node.host.now(), true);
        Some(copy.clone())
    }

    pub(super) fn drop_unused(&self) {
        let now = self.node.host.now();
        let unused =
            self.take(&|copy| now >= copy.used_at + IDLE_MAX && !copy.holds_forgetting(now));
        if !unused.is_empty() {
            // Closing a large file without a name blocks.
            drop(self.node.host.spawn_behind("view copy", Box::pin(async move { drop(unused) })));
        }
    }

    fn take(&self, wants: &dyn Fn(&ViewCopy) -> bool) -> Vec<ViewCopy> {
        self.state.lock().copies.extract_if(.., |copy| wants(copy)).collect()
    }

    fn reuse(&self, forgotten_upto: Offset) -> Option<ViewCopy> {
        let (mut state, now) = (self.state.lock(), self.node.host.now());
        let needed = state.released.min(forgotten_upto);
        let copy = state.copies.last_mut()?;
        let is_current = copy.covers >= needed || Failpoint::OutdatedViewCopy.is_active();
        (is_current && now < copy.protected_until + AGE_MAX).then(|| {
            copy.used_at = now;
            copy.clone()
        })
    }

    /// Blocks.
    async fn make(&self) -> Result<(), CopyError> {
        drop(self.take(&|copy| !copy.is_fetched));
        let (host, released) = (&self.node.host, self.state.lock().released);
        let began = host.now();
        let covers = self.view.complete_upto().max(released);
        let files = self.view.copy().await?;
        let id = host.random().max(1);
        let used_at = host.now();
        let protected_until = used_at + (used_at - began) * PACE_FACTOR;
        // A file whose length cannot be read fails the backup itself.
        let bytes: u64 = files.iter().map(|file| file.len().unwrap_or(0)).sum();
        let copy = ViewCopy {
            id,
            files,
            covers,
            protected_until,
            used_at,
            is_fetched: false,
            is_backed_up: false,
            hold_end: used_at + hold_time(bytes),
        };
        self.state.lock().copies.push(copy);
        Ok(())
    }
}

/// How long a copy of this size holds forgetting.
fn hold_time(bytes: u64) -> Duration {
    Duration::from_mins((bytes / BYTES_PER_HELD_MINUTE).min(HELD_MINUTES_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_small_view_delays_no_forgetting_and_a_huge_one_four_hours() {
        let minutes = [100_000, 4 << 20, 1 << 40].map(|bytes| hold_time(bytes).as_secs() / 60);
        assert_eq!(minutes, [0, 32, 240]);
    }
}
