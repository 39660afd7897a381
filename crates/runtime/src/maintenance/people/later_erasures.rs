//! Adds each erasure at once to the list of erased people that is kept with the backups.
//!
//! A restore [repeats the erasures](super::erasures) on that list. If only backups updated the list, a customer who is
//! erased at noon would come back when the journal is lost in the evening and last night's backup is restored.
//!
//! So a background task watches the journal for erasures, and *lists* them: it adds them to the list in each backup
//! directory that this node knows. In this file, a *directory* may also be a bucket.
//!
//! The task also repeats the erasures that a list has and this journal lacks, if the start could not do so.

use std::fmt::Display;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{AbortOnDrop, timeout};
use catga_journal::Backups;
use catga_vocabulary::{Fault, Offset, person_record};
use parking_lot::Mutex;
use tokio::sync::{Notify, SetOnce};

use super::erasures::{read_listed, repeat_listed};
use super::noted_directories::NotedDirectories;
use crate::base::error_texts::ANY_PERSON;
use crate::base::race::unless;
use crate::base::supervisor::WorkKind;
use crate::command::Commands;
use crate::maintenance::backups::may_pass_for_original;

/// The pause after each round of writes, so that many erasures in a row share one write.
const WRITE_PAUSE: Duration = Duration::from_secs(1);

/// The pause before a directory is tried again after a failure that is only logged. After a failure that raises a
/// finding, the supervisor chooses the pause.
const QUIET_RETRY: Duration = Duration::from_secs(10);

/// How long a shutdown waits for the last write. The wait is limited, since the volume of the backups may hang.
const FINISH_WAIT: Duration = Duration::from_secs(5);

/// The task updates at most this many directories that are not [configured](BackupDirectory::is_configured), and drops
/// the least recently used one beyond that. Without a limit, a program that makes each backup in a new directory would
/// add directories for ever.
pub(super) const UNCONFIGURED_MAX: usize = 8;

/// The handle of the task that lists erasures. The task starts when the node first learns of a directory of backups.
#[derive(Default)]
pub(crate) struct LaterErasures {
    running: Mutex<Option<RunningLister>>,
    /// `None` without a data directory, or without personal data.
    noted: tokio::sync::Mutex<Option<NotedDirectories>>,
}

struct RunningLister {
    lister: Arc<ErasureLister>,
    task: AbortOnDrop,
}

/// The state that the task shares with its handle.
struct ErasureLister {
    commands: Arc<Commands>,
    /// The directories whose lists the task updates, least recently used first.
    directories: Mutex<Vec<BackupDirectory>>,
    /// Wakes the task when a directory is added, or gets a new backup.
    directory_added: Notify,
    /// Set at shutdown. The task then writes once more, and ends.
    stop: SetOnce<()>,
}

/// A directory of backups, and what this process knows about its list of erased people.
#[derive(Clone)]
struct BackupDirectory {
    backups: Backups,
    /// The offset of the last erasure that the list is known to have.
    listed_upto: Offset,
    /// True if the program has named the directory, in its schedule or with `Node::list_erasures_in`.
    ///
    /// False if this node has only made a backup there. A failure to write to such a directory raises no finding, since
    /// the program may have removed the directory on purpose, for example after uploading the backup.
    is_configured: bool,
    /// True once this process has seen or written the list. If the list is missing later, the backups were lost.
    had_list: bool,
    /// True once the journal is known to have the erasures of the list.
    is_compared: bool,
}

/// Why the erasures could not be listed in a directory.
enum ListingError {
    /// The directory has no backups. It may be a volume that is not mounted yet, or belong to a node that makes no
    /// backups.
    NoBackupsYet,
    /// The journal has nothing that it may list now, and must look at the list again.
    NotCompared,
    /// Any other reason, in words for an operator.
    Failed(String),
}

impl LaterErasures {
    /// Lists all further erasures where earlier processes on `data_dir` have [noted](Self::note) backups.
    pub(crate) async fn resume(&self, commands: &Arc<Commands>, data_dir: &Path) {
        if commands.people.person_cipher().is_err() {
            return;
        }
        let noted = NotedDirectories::read(&commands.node, data_dir);
        for dir in &noted.directories {
            let is_configured = false;
            self.list_in(commands, Backups::new(dir), is_configured);
        }
        *self.noted.lock().await = Some(noted);
    }

    /// Tells later processes that `dir` has a backup.
    pub(crate) async fn note(&self, commands: &Commands, dir: &Path) {
        let mut noted = self.noted.lock().await;
        if let Some(noted) = noted.as_mut() {
            noted.add(&commands.node, dir).await;
        }
    }

    /// Lists all further erasures in the directory of `backups`, and starts the task if it does not run yet.
    ///
    /// `is_configured` is true if the program has named the directory, and false if a backup was just made there.
    pub(crate) fn list_in(&self, commands: &Arc<Commands>, backups: Backups, is_configured: bool) {
        let node = &commands.node;
        // Do nothing if the program has no root keys for personal data, or if the node is shutting down.
        if commands.people.person_cipher().is_err() || node.lifecycle.check().is_err() {
            return;
        }
        let directory = BackupDirectory {
            backups: node.locate_backups(backups),
            listed_upto: Offset::ZERO,
            is_configured,
            // If the directory is not configured, a backup was just made there, and has written the list.
            had_list: !is_configured,
            is_compared: false,
        };

        let mut running = self.running.lock();
        let RunningLister { lister, .. } = running.get_or_insert_with(|| {
            let lister = Arc::new(ErasureLister {
                commands: commands.clone(),
                directories: Mutex::default(),
                directory_added: Notify::new(),
                stop: SetOnce::new(),
            });
            let task = node.host.spawn_behind("erasures", Box::pin(lister.clone().run()));
            RunningLister { lister, task: AbortOnDrop(task) }
        });
        lister.add(directory);
    }

    /// Lists the last erasures, and ends the task. Waits for the task at most [`FINISH_WAIT`].
    pub(crate) async fn finish(&self) {
        let Some(RunningLister { lister, mut task }) = self.running.lock().take() else { return };

        // Skip the last round if every destination is a bucket whose list is already complete: an unreachable bucket
        // would delay the shutdown for nothing. If the last erasure cannot be read, each list counts as incomplete.
        let last_erasure = lister.last_erasure().await.unwrap_or(Offset(u64::MAX));
        let is_complete_bucket = |directory: &BackupDirectory| {
            directory.backups.objects().is_some() && directory.listed_upto >= last_erasure
        };
        if lister.directories.lock().iter().all(is_complete_bucket) {
            return;
        }

        let _ = lister.stop.set(());
        let _ = timeout(&*lister.commands.node.host, FINISH_WAIT, &mut task.0).await;
    }
}

impl ErasureLister {
    /// Adds `directory` as the most recently used one, and wakes the task.
    fn add(&self, mut directory: BackupDirectory) {
        let mut directories = self.directories.lock();
        let has_same_path =
            |known: &BackupDirectory| known.backups.dir() == directory.backups.dir();
        if let Some(index) = directories.iter().position(has_same_path) {
            let known = directories.remove(index);
            directory.is_configured |= known.is_configured;
            directory.had_list |= known.had_list;
            directory.is_compared = known.is_compared;
            directory.listed_upto = known.listed_upto;
        }
        directories.push(directory);

        let unconfigured = directories.iter().filter(|known| !known.is_configured).count();
        if unconfigured > UNCONFIGURED_MAX
            && let Some(oldest) = directories.iter().position(|known| !known.is_configured)
        {
            directories.remove(oldest);
        }
        self.directory_added.notify_one();
    }

    /// After each erasure, runs a *round* that updates the lists in all directories. Runs until `stop` is set.
    async fn run(self: Arc<Self>) {
        let node = &self.commands.node;
        let erasure_watch = node.journal.watch_records(person_record(ANY_PERSON).as_str());
        let work = node.supervisor.work(WorkKind::Task, "list of erasures");
        // The directories whose failure is logged already. A failure that lasts is logged only once.
        let mut warned_paths = Vec::new();

        loop {
            // This is read before the writes, so that one whole round begins after the request to stop.
            let is_last_round = self.stop.initialized();
            let directories = self.directories.lock().clone();
            let mut retry_after = None;
            let mut finding_message = None;
            let mut failing_paths = Vec::new();

            for directory in &directories {
                let Err(error) = self.update_list(directory).await else { continue };
                retry_after = Some(QUIET_RETRY);
                let is_finding =
                    directory.is_configured && matches!(error, ListingError::Failed(_));
                let why = match error {
                    ListingError::NotCompared => continue,
                    ListingError::NoBackupsYet => "it has no backups yet".to_owned(),
                    ListingError::Failed(why) => why,
                };
                let path = directory.backups.dir().to_owned();
                let dir = path.display();
                let message = format!("a restore from {dir} would not repeat new erasures: {why}");
                if is_finding {
                    finding_message = Some(message);
                } else {
                    if !warned_paths.contains(&path) {
                        tracing::warn!("{message}");
                    }
                    failing_paths.push(path);
                }
            }

            warned_paths = failing_paths;
            match finding_message {
                Some(message) => retry_after = Some(work.failed(&message)),
                None => work.recovered(),
            }
            if is_last_round {
                return;
            }

            let next_round = async {
                node.host.sleep(WRITE_PAUSE).await;
                match retry_after {
                    // A new erasure ends this wait too, so that a failing directory does not delay the others.
                    Some(pause) => _ = timeout(&*node.host, pause, erasure_watch.changed()).await,
                    None => erasure_watch.changed().await,
                }
            };
            unless(self.stop.wait(), unless(self.directory_added.notified(), next_round)).await;
        }
    }

    /// Returns the offset of the last erasure in the journal; zero if there is none.
    async fn last_erasure(&self) -> Result<Offset, Fault> {
        // Each erasure writes this record.
        let head = self.commands.node.journal.record(&person_record(ANY_PERSON)).await?;
        Ok(head.map_or(Offset::ZERO, |head| head.offset))
    }

    /// Erases the people whom `backups` list, and whom the journal has not erased. Blocks the thread.
    async fn repeat(&self, backups: &Backups) -> Result<(), ListingError> {
        let node = &self.commands.node;
        let listed = read_listed(&node.host, &node.journal, backups).await;
        let listed = listed.map_err(|error| ListingError::Failed(error.to_string()))?;
        let repeated = repeat_listed(&self.commands, backups, &listed).await;
        repeated.map(drop).map_err(|fault| ListingError::Failed(fault.to_string()))
    }

    /// Adds the missing erasures to the list in `directory`. Blocks the thread.
    ///
    /// The journal that made the last backup in a directory *owns* the list there, and only the owner changes it. So
    /// erasing a person in a test copy, restored from production's backup, never changes production's list.
    async fn update_list(&self, directory: &BackupDirectory) -> Result<(), ListingError> {
        let node = &self.commands.node;
        let journal = &*node.journal;
        let backups = &directory.backups;
        let failed = |why: &dyn Display| ListingError::Failed(why.to_string());

        let last_erasure = self.last_erasure().await.map_err(|fault| failed(&fault))?;
        // Wait until the history reaches the last erasure, since the erased people are read from the history. While a
        // node installs a snapshot, `last_erasure` can be ahead of the history.
        if !journal.applied().reach(last_erasure).await {
            return Err(failed(&"the log has stopped"));
        }

        // A held copy must not list its erasures as those of its original. It still repeats the listed ones.
        if may_pass_for_original(&self.commands).await.map_err(|fault| failed(&fault))? {
            if directory.is_configured && !directory.is_compared {
                self.repeat(backups).await?;
            }
            return Err(ListingError::NotCompared);
        }

        // `list_owner` is the owning journal's incarnation (an id that changes with each restore), or `None` if the
        // directory has no list.
        let files = node.host.files();
        let list_owner =
            backups.list_erased_since(&files, node.name.as_str(), (journal, last_erasure)).await;
        if let Ok(Some(incarnation)) = list_owner {
            // While another journal owns the list, this one may have been restored from it, and it may still erase people.
            let is_due = !directory.is_compared || incarnation != journal.incarnation();
            if directory.is_configured && is_due {
                self.repeat(backups).await?;
            }
            // `directory` is only a clone, so update the entry in `self.directories`, unless it was removed meanwhile.
            let mut directories = self.directories.lock();
            let known = directories.iter_mut().find(|known| known.backups.dir() == backups.dir());
            if let Some(known) = known {
                known.had_list = true;
                known.is_compared |= directory.is_configured;
                if incarnation == journal.incarnation() {
                    known.listed_upto = last_erasure;
                }
            }
        }

        // A journal without erasures has nothing to list, but may lack those of a list that appears later.
        if last_erasure == Offset::ZERO {
            let is_compared = directory.is_compared || matches!(list_owner, Ok(Some(_)));
            let is_due = directory.is_configured && !is_compared;
            return if is_due { Err(ListingError::NotCompared) } else { Ok(()) };
        }
        match list_owner {
            Ok(Some(incarnation)) if incarnation == journal.incarnation() => Ok(()),
            Ok(Some(_)) => Err(failed(
                &"its last backup is of another journal, as after a restore; unless this is a copy, run `resume` and \
                  `backup`, on a node without CATGA_HOLD_JOBS",
            )),
            Ok(None) if directory.had_list => {
                Err(failed(&"it has lost its backups; mount its volume again, or make a backup"))
            }
            Ok(None) => Err(ListingError::NoBackupsYet),
            Err(error) => Err(failed(&error)),
        }
    }
}
