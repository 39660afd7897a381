//! Lists each erasure in the directories of the backups at once, so that a restore repeats it without a later backup.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use catga_core::{Offset, person_record};
use catga_host::{AbortOnDrop, timeout};
use catga_journal::ErasedPeople;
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

/// The most directories that are known only from backups. A program may make each backup in a new one.
const UNNAMED_MAX: usize = 8;

/// The task that follows the erasures, once the node knows where its backups are.
#[derive(Default)]
pub(crate) struct LaterErasures(Mutex<Option<(Arc<Listing>, AbortOnDrop)>>);

struct Listing {
    commands: Arc<Commands>,
    /// The least recently used one is first.
    directories: Mutex<Vec<Directory>>,
    added: Notify,
    stop: SetOnce<()>,
}

#[derive(Clone)]
struct Directory {
    path: PathBuf,
    /// False if only a backup was made there. The program may remove such a directory, once it has uploaded it.
    is_named: bool,
    /// True if it had a list when it was added.
    had_list: bool,
    /// The applied offset at that time.
    since: Offset,
}

impl LaterErasures {
    /// Lists the erasures in `dir` from now on.
    pub(crate) fn list_in(&self, commands: &Arc<Commands>, dir: &Path, is_named: bool) {
        let node = &commands.node;
        if commands.people.person_cipher().is_err() || node.lifecycle.check().is_err() {
            return;
        }
        let had_list = !ErasedPeople::read(&*node.host.files(), dir).is_ok_and(|it| it.is_empty());
        let directory = Directory {
            path: dir.to_owned(),
            is_named,
            had_list,
            since: node.journal.applied().get(),
        };
        let mut running = self.0.lock();
        let (listing, _) = running.get_or_insert_with(|| {
            let (directories, added, stop) = Default::default();
            let listing =
                Arc::new(Listing { commands: commands.clone(), directories, added, stop });
            let task = node.host.spawn_behind("erasures", Box::pin(listing.clone().run()));
            (listing, AbortOnDrop(task))
        });
        listing.add(directory);
    }

    /// Lists the last erasures, and ends the task.
    pub(crate) async fn finish(&self) {
        let Some((listing, mut task)) = self.0.lock().take() else { return };
        let _ = listing.stop.set(());
        let _ = timeout(&*listing.commands.node.host, FINISH_WAIT, &mut task.0).await;
    }
}

impl Listing {
    fn add(&self, mut directory: Directory) {
        let mut all = self.directories.lock();
        if let Some(index) = all.iter().position(|it| it.path == directory.path) {
            directory.is_named |= all.remove(index).is_named;
        }
        all.push(directory);
        if all.iter().filter(|it| !it.is_named).count() > UNNAMED_MAX
            && let Some(oldest) = all.iter().position(|it| !it.is_named)
        {
            all.remove(oldest);
        }
        self.added.notify_one();
    }

    async fn run(self: Arc<Self>) {
        let node = &self.commands.node;
        let watch = node.journal.watch_records(person_record(ANY_PERSON).as_str());
        let work = node.supervisor.work(WorkKind::Task, "list of erasures");
        loop {
            let (is_last, mut error) = (self.stop.initialized(), None);
            let directories = self.directories.lock().clone();
            for directory in &directories {
                error = error.or(self.write(directory).await.err());
            }
            let pause = error.map(|error| work.failed(&error));
            if is_last {
                return;
            }
            let next = async {
                if let Some(pause) = pause {
                    return node.host.sleep(pause).await;
                }
                work.recovered();
                // A new directory does not wait for the pause.
                let erased = async {
                    node.host.sleep(PAUSE).await;
                    watch.changed().await;
                };
                unless(self.added.notified(), erased).await;
            };
            unless(self.stop.wait(), next).await;
        }
    }

    async fn write(&self, directory: &Directory) -> Result<(), String> {
        let (node, Directory { path, is_named, had_list, since }) =
            (&self.commands.node, directory);
        // Each erasure writes this record.
        let last =
            node.journal.record(&person_record(ANY_PERSON)).await.map_err(|it| it.to_string())?;
        let Some(last) = last.map(|head| head.offset) else { return Ok(()) };
        // The records of a snapshot are visible before its history.
        node.journal.applied().reach(last).await;
        let (place, journal) = ((&**path, node.name.as_str()), (&*node.journal, last));
        let listed = ErasedPeople::list_since_backup(&*node.host.files(), place, journal).await;
        let why = match listed.map_err(|error| error.to_string())? {
            _ if last <= *since => return Ok(()),
            None if *had_list => {
                "it has lost its backups; mount its volume again, or make a backup"
            }
            Some(other) if other != node.journal.incarnation() => {
                "its last backup is of another journal, as after a restore; make a backup"
            }
            _ => return Ok(()),
        };
        let message = format!(
            "a restore from {} would not repeat the last erasure, since {why}",
            path.display()
        );
        if *is_named {
            return Err(message);
        }
        tracing::warn!("{message}");
        Ok(())
    }
}
