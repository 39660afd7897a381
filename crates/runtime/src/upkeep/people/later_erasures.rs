//! Lists each erasure in the directory of the backups at once, so that a restore repeats it without a later backup.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use catga_core::person_record;
use catga_host::{AbortOnDrop, timeout};
use catga_journal::{BackupError, ErasedPeople};
use parking_lot::Mutex;
use tokio::sync::{Notify, SetOnce};

use crate::base::error_texts::ANY_PERSON;
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::command::Commands;

/// The pause after each write, so that many erasures share one.
const PAUSE: Duration = Duration::from_secs(1);

/// How long a shutdown waits for the last write. The volume of the backups may hang.
const FINISH_WAIT: Duration = Duration::from_secs(5);

/// The task that follows the erasures, once the node knows where its backups are.
#[derive(Default)]
pub(crate) struct LaterErasures(Mutex<Option<(Arc<Listing>, AbortOnDrop)>>);

struct Listing {
    commands: Arc<Commands>,
    dir: Mutex<PathBuf>,
    backed_up: Notify,
    stop: SetOnce<()>,
}

impl LaterErasures {
    /// Lists the erasures in `dir` from now on, in place of a former directory.
    pub(crate) fn list_in(&self, commands: &Arc<Commands>, dir: &Path) {
        let mut running = self.0.lock();
        if let Some((listing, _)) = &*running {
            dir.clone_into(&mut listing.dir.lock());
            listing.backed_up.notify_one();
        } else if commands.people.person_cipher().is_ok() && commands.node.lifecycle.check().is_ok()
        {
            let (dir, backed_up, stop) = (dir.to_owned().into(), Notify::new(), SetOnce::new());
            let listing = Arc::new(Listing { commands: commands.clone(), dir, backed_up, stop });
            let task = commands.node.host.spawn_behind("erasures", Box::pin(listing.clone().run()));
            *running = Some((listing, AbortOnDrop(task)));
        }
    }

    /// Lists the last erasures, and ends the task.
    pub(crate) async fn finish(&self) {
        let Some((listing, mut task)) = self.0.lock().take() else { return };
        let _ = listing.stop.set(());
        let _ = timeout(&*listing.commands.node.host, FINISH_WAIT, &mut task.0).await;
    }
}

impl Listing {
    async fn run(self: Arc<Self>) {
        let node = &self.commands.node;
        let watch = node.journal.watch_records(person_record(ANY_PERSON).as_str());
        let work = node.supervisor.work(WorkKind::Task, "list of erasures");
        loop {
            let is_last = self.stop.initialized();
            let failed = self.write().await.err().map(|error| work.failed(&error));
            if is_last {
                return;
            }
            let next = async {
                if let Some(pause) = failed {
                    return node.host.sleep(pause).await;
                }
                work.recovered();
                node.host.sleep(PAUSE).await;
                unless(self.backed_up.notified(), watch.changed()).await;
            };
            unless(self.stop.wait(), next).await;
        }
    }

    async fn write(&self) -> Result<(), BackupError> {
        let (node, dir) = (&self.commands.node, self.dir.lock().clone());
        // Each erasure writes this record.
        let Some(last) = node.journal.record(&person_record(ANY_PERSON)).await? else {
            return Ok(());
        };
        let (place, journal) = ((&*dir, node.name.as_str()), (&*node.journal, last.offset));
        ErasedPeople::list_since_backup(&*node.host.files(), place, journal).await
    }
}
