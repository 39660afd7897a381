//! Lists each erasure in the directories of the backups at once, so that a restore repeats it without a later backup.

use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;

use catga_core::{Fault, Offset, person_record};
use catga_host::{AbortOnDrop, timeout};
use catga_journal::Backups;
use parking_lot::Mutex;
use tokio::sync::{Notify, SetOnce};

use super::erasures::report_missed;
use crate::base::error_texts::ANY_PERSON;
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::command::Commands;

const LOG_TARGET: &str = "catga_runtime::upkeep::people::later_erasures";

/// The pause after each write, so that many erasures share one.
const PAUSE: Duration = Duration::from_secs(1);

/// The pause before a directory is tried again whose failure is no finding.
const QUIET_RETRY: Duration = Duration::from_secs(10);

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
    backups: Backups,
    /// The offset of the last erasure that it is known to list.
    listed: Offset,
    /// False if only a backup was made there. The program may remove such a directory, once it has uploaded it.
    is_named: bool,
    /// True once this process has seen or made its list.
    had_list: bool,
}

/// Why a directory does not get the erasures.
enum Unlisted {
    /// It may be a volume that is not mounted yet, or the directory of a node that makes no backups.
    NoBackupsYet,
    Failed(String),
}

impl LaterErasures {
    /// Lists the erasures beside `backups` from now on.
    pub(crate) fn list_in(&self, commands: &Arc<Commands>, backups: Backups, is_named: bool) {
        let node = &commands.node;
        if commands.people.person_cipher().is_err() || node.lifecycle.check().is_err() {
            return;
        }
        let backups = (node.locate)(backups);
        let directory = Directory { backups, listed: Offset::ZERO, is_named, had_list: !is_named };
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
        // A bucket that may be unreachable is worth a wait only if it lacks an erasure.
        let last = listing.last_erasure().await.unwrap_or(Offset(u64::MAX));
        let is_done = |it: &Directory| it.backups.objects().is_some() && it.listed >= last;
        if listing.directories.lock().iter().all(is_done) {
            return;
        }
        let _ = listing.stop.set(());
        let _ = timeout(&*listing.commands.node.host, FINISH_WAIT, &mut task.0).await;
    }
}

impl Listing {
    fn add(&self, mut directory: Directory) {
        let mut all = self.directories.lock();
        if let Some(index) = all.iter().position(|it| it.backups.dir() == directory.backups.dir()) {
            let former = all.remove(index);
            directory.is_named |= former.is_named;
            directory.had_list |= former.had_list;
            directory.listed = former.listed;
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
        let mut warned = Vec::new();
        loop {
            let is_last = self.stop.initialized();
            let mut pause = None;
            let (directories, mut warnings) = (self.directories.lock().clone(), Vec::new());
            let mut error = None;
            for directory in &directories {
                let Err(unlisted) = self.write(directory).await else { continue };
                pause = Some(QUIET_RETRY);
                let (why, is_finding) = match unlisted {
                    Unlisted::NoBackupsYet => ("it has no backups yet".to_owned(), false),
                    Unlisted::Failed(why) => (why, directory.is_named),
                };
                let path = directory.backups.dir().to_owned();
                let dir = path.display();
                let message = format!("a restore from {dir} would not repeat new erasures: {why}");
                if is_finding {
                    error = Some(message);
                    continue;
                }
                if !warned.contains(&path) {
                    tracing::warn!(target: LOG_TARGET, "{message}");
                }
                warnings.push(path);
            }
            warned = warnings;
            match error {
                Some(error) => pause = Some(work.failed(&error)),
                None => work.recovered(),
            }
            if is_last {
                return;
            }
            let next = async {
                node.host.sleep(PAUSE).await;
                // The other directories get an erasure at once, while one is tried again.
                match pause {
                    Some(pause) => _ = timeout(&*node.host, pause, watch.changed()).await,
                    None => watch.changed().await,
                }
            };
            unless(self.stop.wait(), unless(self.added.notified(), next)).await;
        }
    }

    async fn last_erasure(&self) -> Result<Offset, Fault> {
        // Each erasure writes this record.
        let head = self.commands.node.journal.record(&person_record(ANY_PERSON)).await?;
        Ok(head.map_or(Offset::ZERO, |head| head.offset))
    }

    async fn write(&self, directory: &Directory) -> Result<(), Unlisted> {
        let node = &self.commands.node;
        let journal = &*self.commands.node.journal;
        let failed = |why: &dyn Display| Unlisted::Failed(why.to_string());
        let last = self.last_erasure().await.map_err(|it| failed(&it))?;
        // The records of a snapshot are visible before its history.
        journal.applied().reach(last).await;
        let backups = &directory.backups;
        let files = node.host.files();
        let listed = backups.list_erased_since(&files, node.name.as_str(), (journal, last)).await;
        if let Ok(Some(incarnation)) = listed {
            // Once after each start, and while the original of a restored journal may still erase.
            if !directory.had_list || incarnation != journal.incarnation() {
                report_missed(&self.commands, backups).await.map_err(|it| failed(&it))?;
            }
            let mut all = self.directories.lock();
            if let Some(known) = all.iter_mut().find(|it| it.backups.dir() == backups.dir()) {
                known.had_list = true;
                if incarnation == journal.incarnation() {
                    known.listed = last;
                }
            }
        }
        match listed {
            _ if last == Offset::ZERO => Ok(()),
            Ok(Some(incarnation)) if incarnation == journal.incarnation() => Ok(()),
            Ok(Some(_)) => Err(failed(
                &"its last backup is of another journal, as after a restore; unless this is a copy, make a backup, \
                  on a node without CATGA_HOLD_JOBS",
            )),
            Ok(None) if directory.had_list => {
                Err(failed(&"it has lost its backups; mount its volume again, or make a backup"))
            }
            Ok(None) => Err(Unlisted::NoBackupsYet),
            Err(error) => Err(failed(&error)),
        }
    }
}
