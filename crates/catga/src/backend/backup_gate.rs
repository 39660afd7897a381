//! Keeps a node from founding an empty journal unless its backups show that this is a first start.
//!
//! Backups without a journal mean that all data was lost. An empty journal knows no idempotency key, so each retry of
//! a client would run a second time. A missing directory proves nothing, since its volume may not be mounted yet. The
//! node waits and does not exit: a peer or a server may still return with the journal.
//!
//! The runtime compares a journal that exists with the same [`Survey`].
//!
//! In a new cluster, the member with the lowest name decides, and no message between members mentions the gate. A
//! waiting member already has an identity, which a restore replaces if the directory has no other data.

use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use catga_host::{BoxFuture, Host, timeout};
use catga_journal::{Backups, FoundingGate, Survey};
use catga_runtime::OpenListener;
use parking_lot::Mutex;

/// A bucket or a volume that is silent for longer is reported. The request goes on.
const ANSWER_WAIT: Duration = Duration::from_secs(5);

/// The pause after a failed request.
const RETRY_AFTER: Duration = Duration::from_secs(2);

/// How often a refusal is logged again, so that it stays among the last lines of the log.
const LOG_INTERVAL: Duration = Duration::from_secs(30);

// Probes show these texts to every caller, so only the log adds the location and the error.
const BACKUPS_EXIST: &str = "this node finds no journal, and begins no empty one because backups exist: stop all \
    nodes, and `restore` a backup on one node only, unless the lost data can come back. \
    For a new installation, set another directory \
    or prefix in BACKUP_DIR. To begin empty beside these backups, start all nodes once with BACKUP_FOUND_ANYWAY=true";
const OPTION_FORGOTTEN: &str = "this node finds no journal, and begins no empty one because backups exist: stop all \
    nodes, and `restore` a backup on one node only, unless the lost data can come back. \
    BACKUP_FOUND_ANYWAY is ignored, since it is \
    left from an earlier start. It counts again after one start without it";
const DIRECTORY_MISSING: &str = "this node finds no journal, and waits for the directory of its backups, BACKUP_DIR: \
    mount its volume. Only for a new installation, create the directory";
const BACKUPS_UNREADABLE: &str = "this node finds no journal, and cannot find out whether backups exist: it retries, \
    and its log has the cause. Only a new installation may skip that check, with BACKUP_FOUND_ANYWAY=true";

/// Permits a new journal only if the directory or the bucket exists, and has no backups.
#[derive(Debug)]
pub(crate) struct BackupGate {
    host: Arc<dyn Host>,
    backups: Backups,
    /// The port that the backend has opened. A single node has none before it serves.
    listener: Option<Arc<dyn OpenListener>>,
}

impl BackupGate {
    pub(crate) fn new(
        host: Arc<dyn Host>,
        backups: Backups,
        listener: Option<Arc<dyn OpenListener>>,
    ) -> Self {
        Self { host, backups: crate::tools::locate(backups), listener }
    }

    /// Retries until the store has answered, and exists.
    async fn wait_for_store(&self, notice: &mut Notice) -> Survey {
        loop {
            let mut request = pin!(self.ask_store());
            let answer = loop {
                match timeout(&*self.host, ANSWER_WAIT, &mut request).await {
                    Ok(answer) => break answer,
                    Err(_) => notice.show(BACKUPS_UNREADABLE, "the store does not answer").await,
                }
            };
            match answer {
                Ok(survey) if survey.is_missing => {
                    if self.create_in_working_directory().await {
                        return survey;
                    }
                    let cause = format!("{} does not exist", self.backups.dir().display());
                    notice.show(DIRECTORY_MISSING, &cause).await;
                }
                Ok(survey) => return survey,
                Err(why) => notice.show(BACKUPS_UNREADABLE, &why).await,
            }
            self.host.sleep(RETRY_AFTER).await;
        }
    }

    /// Creates the directory if it is a bare name, such as `backups`. No volume can be missing there, since its mount
    /// point would exist.
    async fn create_in_working_directory(&self) -> bool {
        let dir = self.backups.dir();
        dir.parent() == Some(Path::new("")) && self.host.files().create_dir(dir).await.is_ok()
    }

    /// Reads the store on a thread of its own, since a bucket or a volume may block for minutes.
    async fn ask_store(&self) -> Result<Survey, String> {
        let answer = Arc::new(Mutex::new(None));
        let slot = Arc::clone(&answer);
        let backups = self.backups.clone();
        let files = self.host.files();
        let read = async move {
            let survey = backups.survey(&files, None);
            if let Ok(survey) = &survey
                && !backups.insists()
                && let Err(error) = backups.note_insisting(&files, survey).await
            {
                tracing::warn!(%error, "cannot note that BACKUP_FOUND_ANYWAY is no longer set");
            }
            *slot.lock() = Some(survey.map_err(|error| error.to_string()));
        };
        let end = self.host.spawn_thread("backup", Box::pin(read)).await;
        let survey = answer.lock().take();
        survey.unwrap_or_else(|| Err(format!("the request has ended without an answer: {end:?}")))
    }

    /// Why no journal may be founded, and the survey that shows it.
    async fn refusal(&self, notice: &mut Notice) -> Option<(&'static str, Survey)> {
        if self.backups.insists() {
            let survey = timeout(&*self.host, ANSWER_WAIT, self.ask_store()).await.ok()?.ok()?;
            let is_refused = survey.has_manifests && survey.was_insisted;
            return is_refused.then_some((OPTION_FORGOTTEN, survey));
        }
        let survey = self.wait_for_store(notice).await;
        survey.has_manifests.then_some((BACKUPS_EXIST, survey))
    }
}

impl FoundingGate for BackupGate {
    fn permission(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            let mut notice = Notice {
                host: Arc::clone(&self.host),
                listener: self.listener.clone(),
                has_own_port: false,
                logged: None,
            };
            let Some((reason, survey)) = self.refusal(&mut notice).await else {
                return notice.close_own_port().await;
            };
            let dir = self.backups.dir().display();
            let cause = match survey.newest {
                Some(newest) => {
                    format!("the newest backup in {dir} is {} of {}", newest.number, newest.at)
                }
                None => format!("no backup in {dir} is intact; run `verify`"),
            };
            // The store is not asked again: a volume that is unmounted for a moment would look empty.
            loop {
                notice.show(reason, &cause).await;
                self.host.sleep(LOG_INTERVAL).await;
            }
        })
    }
}

/// Tells the log and the probes why the node waits. The probes stop showing it when this is dropped.
struct Notice {
    host: Arc<dyn Host>,
    listener: Option<Arc<dyn OpenListener>>,
    /// True if `listener` was opened only for this notice.
    has_own_port: bool,
    /// The last reason in the log, and when it was logged.
    logged: Option<(&'static str, Duration)>,
}

impl Notice {
    async fn show(&mut self, reason: &'static str, cause: &str) {
        let now = self.host.now();
        let is_recent = |(last, at)| last == reason && now.saturating_sub(at) < LOG_INTERVAL;
        if !self.logged.is_some_and(is_recent) {
            tracing::error!(cause, "{reason}");
            self.logged = Some((reason, now));
        }
        if self.listener.is_none() {
            self.listener = open_probe_port(&self.host).await;
            self.has_own_port = true;
        }
        if let Some(listener) = &self.listener {
            listener.set_reason(Some(reason));
        }
    }

    /// Frees the port before the start goes on, since the program's server binds it next.
    async fn close_own_port(&self) {
        if self.has_own_port
            && let Some(listener) = &self.listener
        {
            drop(listener.take().await);
        }
    }
}

impl Drop for Notice {
    fn drop(&mut self) {
        if let Some(listener) = &self.listener {
            listener.set_reason(None);
        }
    }
}

#[cfg(feature = "http")]
async fn open_probe_port(host: &Arc<dyn Host>) -> Option<Arc<dyn OpenListener>> {
    let listener: Arc<dyn OpenListener> = catga_http::StartupListener::for_probes(host).await?;
    Some(listener)
}

#[cfg(not(feature = "http"))]
async fn open_probe_port(_: &Arc<dyn Host>) -> Option<Arc<dyn OpenListener>> {
    None
}
