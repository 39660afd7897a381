//! The tools for journals on NATS, PostgreSQL, Redis and MongoDB.

use std::io::Write;
use std::path::Path;
use std::sync::Arc;

use catga_engine::{Effect, Entry};
use catga_host::{Disk, Files, Host, TokioHost};
use catga_journal::{Backups, Which};
use catga_runtime::payload_json;
use catga_vocabulary::{Fault, FaultCode, NewEvent, NodeName};
use serde_json::{Value, json};

use super::Restored;
use super::dump::{answer_json, write_line};
use super::restore::{check_name, check_target};
use crate::{DataDir, Error, Servers};

/// Restores a backup from the directory `backups` into the data directory `into` of the node `name`, and makes it the
/// journal of the application on `servers`. The backup may come from any backend.
///
/// The existing journal on the servers is ended but not deleted. If it runs, or has commands that the backup lacks, the
/// restore fails, unless [`Servers::replace_journal`] names it. Its nodes then stop. Start the restored node first.
/// Then start the other nodes with empty directories: they fetch the state from it. Otherwise this behaves like
/// [`restore`](super::restore).
///
/// ```no_run
/// # #[cfg(feature = "nats")]
/// # async fn example() -> catga::Result<()> {
/// use catga::Nats;
/// use catga::tools::{Which, restore_to};
///
/// let nats = Nats::new("nats://nats1:4222");
/// restore_to(nats.into(), "/backups/shop", Which::Latest, "data/node1", "node1").await?;
/// # Ok(())
/// # }
/// ```
///
/// # Errors
/// When `name` is invalid, the backup does not exist or is corrupt, `into` has data, or the servers cannot be reached.
/// [`WrongState`](FaultCode::WrongState) if the existing journal must be named.
///
/// # Cancel safety
/// Dropping the future leaves an incomplete directory, which nodes reject and the next restore replaces. The former
/// journal may have ended.
pub async fn restore_to(
    servers: Servers,
    backups: impl AsRef<Path>,
    which: Which,
    into: impl AsRef<Path>,
    name: impl Into<Arc<str>>,
) -> Result<Restored, Fault> {
    restore_to_on(&(Arc::new(TokioHost::current()) as _), servers, backups, which, into, name).await
}

/// Like [`restore_to`], on another host, such as a simulated machine.
///
/// # Errors
/// As for [`restore_to`].
///
/// # Cancel safety
/// As for [`restore_to`].
pub async fn restore_to_on(
    host: &Arc<dyn Host>,
    servers: Servers,
    backups: impl AsRef<Path>,
    which: Which,
    into: impl AsRef<Path>,
    name: impl Into<Arc<str>>,
) -> Result<Restored, Fault> {
    let backups = Backups::new(backups.as_ref());
    restore_journal(host, servers, (backups, which), into.as_ref(), NodeName::new(name)).await
}

/// Like [`restore_to`], for backups with options, such as credentials or [progress](Backups::on_progress).
///
/// # Errors
/// As for [`restore_to`].
///
/// # Cancel safety
/// As for [`restore_to`].
pub async fn restore_backup_to(
    servers: Servers,
    backups: Backups,
    which: Which,
    into: impl AsRef<Path>,
    name: impl Into<Arc<str>>,
) -> Result<Restored, Fault> {
    let host: Arc<dyn Host> = Arc::new(TokioHost::current());
    restore_journal(&host, servers, (backups, which), into.as_ref(), NodeName::new(name)).await
}

async fn restore_journal(
    host: &Arc<dyn Host>,
    servers: Servers,
    (backups, which): (Backups, Which),
    into: &Path,
    node: NodeName,
) -> Result<Restored, Fault> {
    let backups = super::locate(backups);
    let checked = check_name(&node).and_then(|()| check_target(backups.dir(), into));
    checked.map_err(|error| Fault::invalid(error.to_string()))?;
    let verified = backups.whole(&host.files(), which);
    let verified =
        verified.map_err(|error| Fault::new(FaultCode::BackupFailed, error.to_string()))?;
    let restored = servers.restore(host, &verified, DataDir::new(into), node.clone());
    let incarnation = Box::pin(restored).await?;
    Restored::new(&verified, node, incarnation)
        .map_err(|error| Fault::new(FaultCode::BackupFailed, error.to_string()))
}

/// Writes the lost effects to `out`, as one line of JSON each, and returns their number. These are the effects that
/// the node of `dir` had read, but that its store no longer had when the node stopped.
///
/// The lines have the fields of [`dump`](super::dump), with the `place` in the store instead of an offset, and with the
/// idempotency `key` if there is one. They include attempts that conflicted or were duplicates.
///
/// # Errors
/// When `dir` is not the directory of a node whose journal is on servers, its file of lost entries is corrupt, or `out`
/// fails. Also after the last line, when the store has lost further effects that the node cannot list.
pub fn lost_entries(dir: impl AsRef<Path>, out: &mut dyn Write) -> Result<u64, Error> {
    let dir = dir.as_ref();
    let mut count = 0;
    owner(&Disk, dir)?;
    for lost in catga_tape::DataDir::lost_entries(&Disk, dir)? {
        let place = lost.index.index;
        let entry = Entry::decode(&lost.entry).map_err(|error| {
            let why = format!("cannot decode the lost entry of place {place}: {error}");
            Fault::new(FaultCode::Unreadable, why)
        })?;
        for effect in entry.effects.iter().filter(|effect| effect.directive.is_none()) {
            write_line(line(place, effect), &effect.metadata, out)?;
            count += 1;
        }
    }
    out.flush()?;
    if let Some(place) = catga_tape::DataDir::unlisted_loss(&Disk, dir)? {
        let why = format!(
            "the export is incomplete after {count} effects: the store has lost records from place {place} on that the node applied \
             before its last start, or too long ago. Keep {}, which may be their only copy: `dump` prints all effects \
             up to its last checkpoint, and `backup --stopped` saves them. After a crash it lacks the later ones, \
             or all if it had no checkpoint",
            dir.display()
        );
        return Err(Fault::new(FaultCode::Unreadable, why).into());
    }
    Ok(count)
}

fn line(place: u64, effect: &Effect) -> Value {
    let event = |event: &NewEvent| {
        json!({
            "stream": event.stream.as_str(),
            "name": &*event.name,
            "schema": event.schema,
            "tags": event.tags.iter().map(|tag| tag.as_str()).collect::<Vec<_>>(),
            "data": payload_json(&event.payload),
        })
    };
    let (kind, answer) = answer_json(&effect.answer);
    let mut line = json!({
        "place": place,
        "id": effect.id.to_string(),
        "at": effect.at.to_string(),
        "answered": kind,
        "answer": answer,
        "events": effect.events.iter().map(event).collect::<Vec<_>>(),
    });
    if let Some(key) = &effect.key {
        line["key"] = key.key.as_str().into();
    }
    line
}

/// The application and the node of a data directory.
fn owner(files: &dyn Files, dir: &Path) -> Result<(String, NodeName), Fault> {
    catga_tape::DataDir::owner(files, dir)?.ok_or_else(|| {
        let why = format!(
            "{} is not the data directory of a node whose journal is on servers",
            dir.display()
        );
        Fault::new(FaultCode::Unreadable, why)
    })
}
