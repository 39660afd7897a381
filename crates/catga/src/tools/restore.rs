use std::io;
use std::path::Path;
use std::sync::Arc;

use catga_host::{Host, TokioHost};
use catga_journal::{Backup, BackupError, Backups, Which, WholeBackup};
use catga_raft::RestoreError;
use catga_vocabulary::{NodeName, Position};

/// The result of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Restored {
    /// The restored backup.
    pub backup: Backup,
    /// The name of the new node, with which it must be started.
    pub node: NodeName,
    /// The position of the new journal: the backup's position, in a new incarnation.
    pub position: Position,
    /// The ids of the people that the node erases at startup: everyone whom the directory lists as erased in this
    /// journal, or in one that restores connect with it.
    pub erased_people: Vec<String>,
    /// The numbers of the backups in the directory that belong to another journal, such as from before a restore or
    /// from another service.
    pub other_journal_backups: Vec<u64>,
}

impl Restored {
    /// Describes the restore of `verified` as the journal `incarnation` of `node`.
    pub(super) fn new(
        verified: &WholeBackup,
        node: NodeName,
        incarnation: u64,
    ) -> Result<Self, BackupError> {
        let backup = verified.backup();
        let position = Position { incarnation, ..backup.position };
        let erased_people: Vec<_> = verified
            .erased_people()?
            .ids()
            .map(|id| catga_vocabulary::person_record(id).key().into_owned())
            .collect();
        let other_journal_backups = verified.of_other_journals().to_vec();
        tracing::info!(
            number = backup.number,
            %node,
            erased_people = erased_people.len(),
            other_journal_backups = other_journal_backups.len(),
            "restored a backup"
        );
        Ok(Self { backup, node, position, erased_people, other_journal_backups })
    }
}

/// Restores a backup from the directory `backups` into the data directory `into` of the new node `name`. The whole
/// backup is verified before anything is written. From a bucket, it is verified while it is downloaded.
///
/// The node belongs to a new cluster: it starts as a single node, or as the first member, which others join with
/// empty directories. It lacks what was recorded after the backup, so session tokens of the old cluster are
/// rejected. Views that the backup does not have are rebuilt.
///
/// Commands from before the backup that are sent again with their key or id get
/// their first answer. Its background work is held until [`resume_restored`](crate::Node::resume_restored).
///
/// ```no_run
/// use catga::tools::{Which, restore};
///
/// # async fn example() -> Result<(), catga::tools::RestoreError> {
/// let restored = restore("/backups/shop", Which::Latest, "data/node1", "node1").await?;
/// println!("as of {}, all up to {}", restored.backup.at, restored.position);
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// When `name` is invalid, the backup does not exist or is corrupt, `into` is not empty, or an I/O operation
/// fails. Also when several journals have made backups [at the same time](BackupError::Ambiguous), unless `which` is
/// a number.
///
/// # Cancel safety
/// Dropping the future leaves an incomplete directory, which nodes reject with an error that names the restore.
pub async fn restore(
    backups: impl AsRef<Path>,
    which: Which,
    into: impl AsRef<Path>,
    name: impl Into<Arc<str>>,
) -> Result<Restored, RestoreError> {
    restore_on(&(Arc::new(TokioHost::current()) as _), backups, which, into, name).await
}

/// Like [`restore`], on another host, such as a simulated machine.
///
/// # Errors
/// As for [`restore`].
///
/// # Cancel safety
/// As for [`restore`].
pub async fn restore_on(
    host: &Arc<dyn Host>,
    backups: impl AsRef<Path>,
    which: Which,
    into: impl AsRef<Path>,
    name: impl Into<Arc<str>>,
) -> Result<Restored, RestoreError> {
    restore_node(host, Backups::new(backups.as_ref()), which, into.as_ref(), NodeName::new(name))
        .await
}

/// Like [`restore`], for backups with options, such as credentials or [progress](Backups::on_progress).
///
/// # Errors
/// As for [`restore`].
///
/// # Cancel safety
/// As for [`restore`].
pub async fn restore_backup(
    backups: Backups,
    which: Which,
    into: impl AsRef<Path>,
    name: impl Into<Arc<str>>,
) -> Result<Restored, RestoreError> {
    let host: Arc<dyn Host> = Arc::new(TokioHost::current());
    restore_node(&host, backups, which, into.as_ref(), NodeName::new(name)).await
}

async fn restore_node(
    host: &Arc<dyn Host>,
    backups: Backups,
    which: Which,
    into: &Path,
    name: NodeName,
) -> Result<Restored, RestoreError> {
    let backups = super::locate(backups);
    check_name(&name)
        .and_then(|()| check_target(backups.dir(), into))
        .map_err(|source| RestoreError::Machine { dir: into.to_owned(), source })?;
    let verified = backups.whole(&host.files(), which)?;
    let identity = catga_raft::restore(host, &verified, into, &name).await?;
    Ok(Restored::new(&verified, identity.name, identity.incarnation)?)
}

/// Fails if `into` is a URL, or the directory of the backups: both would use the same file `lock`.
pub(super) fn check_target(backups: &Path, into: &Path) -> io::Result<()> {
    if Backups::is_url(into) {
        let why = "a data directory must be a path, and not a URL";
        return Err(io::Error::new(io::ErrorKind::InvalidInput, why));
    }
    let real = |dir: &Path| dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    if real(backups) != real(into) {
        return Ok(());
    }
    let why = "it is the directory of the backups: restore into another one";
    Err(io::Error::new(io::ErrorKind::InvalidInput, why))
}

/// Rejects names with which the node could not start, or that its peers would reject.
pub(super) fn check_name(name: &NodeName) -> io::Result<()> {
    let text = name.as_str();
    if !text.trim().is_empty() && !text.contains(char::is_control) {
        return Ok(());
    }
    let why =
        format!("invalid node name {text:?}: it must not be blank or contain control characters");
    Err(io::Error::new(io::ErrorKind::InvalidInput, why))
}
