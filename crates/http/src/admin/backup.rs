//! Makes a backup on request, and watches the directory of the backups.

use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use axum::http::{Method, StatusCode};
use axum::response::Response;
use catga_host::BoxFuture;
use catga_operator_api::backups::BackupMade;
use catga_runtime::{Backup, BackupError, Backups, FindingCode, Node};
use catga_vocabulary::{Fault, FaultCode};
use parking_lot::Mutex;

use super::history::rejection::Rejection;
use super::request::{AdminRequest, Answer};
use crate::openapi::document::{BuiltIn, Reply};
use crate::response::problem::Problem;
use crate::response::reply::own_json;
use crate::schema::built_in::named;

pub(super) const OPERATION: BuiltIn = BuiltIn {
    method: Method::POST,
    path: "/cluster/backup",
    name: "MakeBackup",
    summary: "Makes a backup in the backup directory of the node",
    role: None,
    status: "201",
    answer: "The backup is complete",
    reply: Reply::Named(named!(BackupMade, "BackupMade")),
    ..BuiltIn::FOR_OPERATORS
};

/// The backup directory of the node. It is not recreated if its volume is unmounted while the node runs.
#[derive(Clone, Debug)]
pub(crate) struct BackupDirectory {
    pub(super) backups: Backups,
    /// True if the directory had backups at startup, or a backup has been made since.
    had_backups: Arc<AtomicBool>,
    /// Why the directory was unusable, until the next backup is made.
    unusable: Arc<Mutex<Option<String>>>,
}

impl BackupDirectory {
    /// Creates the directory if it is missing, unless the journal must continue it. Does not wait for a bucket.
    pub(crate) async fn open(node: &Node, backups: Backups) -> Self {
        let directory = Self::new(node, backups);
        let prepared = directory.prepare(node);
        match directory.backups.objects() {
            Some(_) => drop(node.host().spawn_behind("backup", prepared)),
            None => prepared.await,
        }
        node.list_erasures_beside(directory.backups.clone());
        directory
    }

    /// As [`open`](Self::open), and does not wait for a local directory either.
    pub(crate) fn open_in_background(node: &Node, backups: Backups) -> Self {
        let directory = Self::new(node, backups);
        drop(node.host().spawn_behind("backup", directory.prepare(node)));
        node.list_erasures_beside(directory.backups.clone());
        directory
    }

    fn new(node: &Node, backups: Backups) -> Self {
        let unusable = Arc::new(Mutex::new(None::<String>));
        let watched = Arc::downgrade(&unusable);
        node.register_check(move || {
            let why = watched.upgrade()?.lock().clone();
            Some(Vec::from_iter(why.map(|why| FindingCode::BackupsUnusable.finding(why))))
        });
        Self { backups: node.locate_backups(backups), had_backups: Arc::default(), unusable }
    }

    fn prepare(&self, node: &Node) -> BoxFuture<'static, ()> {
        let Self { backups, had_backups, unusable } = self.clone();
        let files = node.host().files();
        let is_scheduled =
            node.scheduled_backups().is_some_and(|other| other.dir() == backups.dir());
        let must_exist = backups.objects().is_none() && !node.may_create_backups(&backups);
        Box::pin(async move {
            let is_missing = must_exist
                && files
                    .list(backups.dir())
                    .is_err_and(|error| error.kind() == ErrorKind::NotFound);
            let prepared = if is_missing {
                let dir = backups.dir().display();
                Err(format!("{dir} does not exist: mount its volume, or create the directory"))
            } else {
                backups.prepare(&files).await.map_err(|error| error.to_string())
            };
            match prepared {
                Ok(has_backups) => _ = had_backups.fetch_or(has_backups, Ordering::Relaxed),
                // The schedule has its own finding, which ends without an operator.
                Err(_) if is_scheduled => {}
                Err(error) => {
                    tracing::warn!(dir = %backups.dir().display(), %error, "no backups can be made");
                    *unusable.lock() = Some(format!("no backups can be made: {error}"));
                }
            }
        })
    }

    /// The directory of the node, if a backup can be made in it.
    pub(super) fn of(request: &AdminRequest) -> Result<&Self, Rejection> {
        let Some(directory) = &request.state.backups else {
            let why =
                "this node has no backup directory: set BACKUP_DIR, or call `Server::backups`";
            return Err(Rejection::Missing(why.to_owned()));
        };
        let Some(why) = directory.missing(&request.node) else { return Ok(directory) };
        request.node.backup_not_started(directory.backups.dir(), &why);
        *directory.unusable.lock() = Some(why.clone());
        Err(Fault::new(FaultCode::BackupFailed, why).into())
    }

    /// Notes that a backup was made, or explains why not.
    pub(super) fn answer(
        &self,
        made: Result<Response, BackupError>,
        request: &AdminRequest,
    ) -> Answer {
        if made.is_ok() {
            self.had_backups.store(true, Ordering::Relaxed);
            *self.unusable.lock() = None;
        }
        Ok(made.unwrap_or_else(|error| {
            problem(error, self.backups.dir(), request.trace).into_response()
        }))
    }

    /// Returns an error text if the directory is unreadable or has lost its backups.
    fn missing(&self, node: &Node) -> Option<String> {
        if self.backups.objects().is_some() {
            // A bucket cannot be unmounted, and the backup reports its errors.
            return None;
        }
        let dir = self.backups.dir();
        match Backups::are_in(&*node.host().files(), dir) {
            Ok(false) if self.had_backups.load(Ordering::Relaxed) => Some(format!(
                "no backup was made in {}, which has lost its former backups: mount its volume again, or \
                 restart this node if they were removed on purpose",
                dir.display()
            )),
            Ok(_) => None,
            Err(error) => Some(format!(
                "no backup was made in {}, which BACKUP_DIR or `Server::backups` sets: {error}; \
                 mount its volume again, or create it",
                dir.display()
            )),
        }
    }
}

pub(super) async fn back_up(request: &mut AdminRequest) -> Answer {
    let directory = BackupDirectory::of(request)?;
    let made = request.node.backup(directory.backups.clone()).await;
    let made = made.map(|backup| {
        let shard = request.node.exports().shard();
        own_json(StatusCode::CREATED, &BackupMade { shard, ..backup_reply(backup) })
    });
    directory.answer(made, request)
}

pub(super) fn backup_reply(backup: Backup) -> BackupMade {
    BackupMade {
        number: backup.number,
        position: backup.position.to_string(),
        at: backup.at.to_string(),
        cluster: backup.cluster,
        node: backup.node.to_string(),
        shard: None,
        pieces: backup.pieces,
        bytes: backup.bytes,
        new_pieces: backup.new_pieces,
        new_bytes: backup.new_bytes,
        lacking: backup.lacking,
    }
}

/// The problem document for a backup into `dir` that failed.
fn problem(error: BackupError, dir: &Path, trace: u128) -> Problem {
    let dir = dir.display();
    let (code, advice) = match &error {
        // A retry begins another backup, so it repeats no effect.
        BackupError::Journal(fault) => return Problem::fault(fault, true, trace),
        BackupError::File(error) if error.is_full() => {
            (FaultCode::StorageFull, "free some space there and retry")
        }
        BackupError::File(error) if error.is_temporary() => {
            (FaultCode::Overloaded, "too many files are open: retry later")
        }
        BackupError::File(_) => (
            FaultCode::BackupFailed,
            "check that the node reaches it and may write there, and retry",
        ),
        // The directory is in use or holds other data, or the node has no data on disk.
        _ => {
            let code = FaultCode::InvalidMessage.as_str();
            return Problem::new(StatusCode::CONFLICT, code, &error.to_string(), trace);
        }
    };
    // The client is an operator, who may see the error of the operating system.
    let detail = format!(
        "no backup was made in {dir}, which BACKUP_DIR or `Server::backups` sets: {error}; {advice}"
    );
    Problem::fault(&Fault::new(code, detail), true, trace)
}
