//! Checks that a program can continue the sagas and sends of a backup or a data directory.

use std::path::Path;
use std::sync::Arc;
use std::{fs, io};

use catga_cluster::{DataDir, DataDirError};
use catga_core::{Fault, FaultCode, FaultReason, Layer, NodeName};
use catga_host::{Host, TokioHost};
use catga_journal::Which;
use catga_runtime::{Backend, Builder, Rehearsal, StartFault};

use crate::OnDisk;

/// The parts of a data directory that the journal needs. The rest, such as tables and backups, may be large.
const PARTS: [&str; 5] = ["identity", "charter", "log", "snapshots", "journal"];

/// [Rehearses](Builder::rehearse) all open sagas and sends in `dir` with the services of `builder`.
///
/// `dir` is a directory of backups, of which `which` chooses one, or the data directory of a stopped node without
/// peers. It is only read: the rehearsal opens a copy in the new directory `copy`, which the caller deletes.
///
/// ```no_run
/// # async fn example(builder: catga::Builder) -> catga::Result<()> {
/// let rehearsal = catga::tools::check_sagas(builder, "/backups/shop", None, "target/rehearsal").await?;
/// assert_eq!(rehearsal.failed, 0, "{:#?}", rehearsal.findings);
/// # Ok(()) }
/// ```
///
/// # Errors
/// When `dir` is none of these, is in use or is corrupt, when `copy` exists or cannot be written, and when the
/// builder is invalid.
///
/// # Cancel safety
/// Dropping the future leaves an incomplete copy.
pub async fn check_sagas<B: Backend, E: Layer, H: Layer>(
    builder: Builder<B, E, H>,
    dir: impl AsRef<Path>,
    which: Option<Which>,
    copy: impl AsRef<Path>,
) -> crate::Result<Rehearsal> {
    let (dir, copy) = (dir.as_ref(), copy.as_ref());
    let name = Box::pin(make_copy(dir, which, copy)).await?;
    let rehearsal = Box::pin(builder.name(name.as_str()).data_dir(copy).rehearse()).await;
    rehearsal.map_err(|error| {
        // The original error would advise starting the copy as a member.
        let [StartFault::Journal(fault)] = error.faults() else { return error.into() };
        if fault.reason() != Some(FaultReason::DataOfCluster) {
            return error.into();
        }
        let dir = dir.display();
        unreadable(format!("{dir} belongs to a member of a cluster; make a backup, and check that"))
            .into()
    })
}

/// Returns the name of the node that can open the copy.
async fn make_copy(dir: &Path, which: Option<Which>, copy: &Path) -> Result<NodeName, Fault> {
    let host: Arc<dyn Host> = Arc::new(TokioHost::current());
    let (files, name) = (host.files(), NodeName::new("rehearsal"));
    let failed =
        |error| unreadable(format!("cannot copy {} to {}: {error}", dir.display(), copy.display()));
    fs::create_dir(copy).map_err(failed)?;
    // `inspect` reports a directory that cannot be listed.
    if super::backups_in(&*files, dir).is_some() {
        let restored =
            super::restore_on(&host, dir, which.unwrap_or_default(), copy, name.as_str()).await;
        return Ok(restored.map_err(|error| unreadable(error.to_string()))?.node);
    }
    let _locked = super::inspect(&files, dir)?;
    super::check_no_backup(dir, which)?;
    for part in PARTS {
        if dir.join(part).try_exists().map_err(failed)? {
            copy_tree(&dir.join(part), &copy.join(part)).map_err(failed)?;
        }
    }
    match DataDir::open(&host, copy, &name).await {
        Ok(_) => Ok(name),
        Err(DataDirError::WrongNode { owner, .. }) => Ok(owner),
        Err(error) => Err(error.into()),
    }
}

/// Does not copy permissions: the original may be read-only.
fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    if !from.is_dir() {
        let mut copy = catga_host::Disk::private_file().write(true).create_new(true).open(to)?;
        return io::copy(&mut fs::File::open(from)?, &mut copy).map(drop);
    }
    catga_host::Disk::create_private_dir(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        copy_tree(&from.join(&name), &to.join(&name))?;
    }
    Ok(())
}

fn unreadable(why: String) -> Fault {
    Fault::new(FaultCode::Unreadable, why)
}
