use std::path::Path;

use catga_host::Files;
use catga_journal::segment::{FileKind, read_whole, write_whole};
use catga_vocabulary::{Fault, NodeName};
use prost::Message;

use super::{DataDir, LAYOUT, file_fault};
use crate::format::genesis::Genesis;
use crate::{Options, faults};

/// A Raft node's identity file has the same name and another kind, so neither type of node mistakes the other's
/// directory for a new one.
pub(super) const IDENTITY: &str = "identity";

/// The node that a data directory belongs to.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct Identity {
    #[prost(string, tag = "1")]
    pub(super) name: String,
    #[prost(string, tag = "2")]
    pub(super) application: String,
    #[prost(fixed64, tag = "3")]
    pub(crate) incarnation: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) segment_bytes: u64,
    /// True until a restore into the directory is complete.
    #[prost(bool, tag = "5")]
    pub(super) is_restoring: bool,
}

impl Identity {
    pub(super) fn read(files: &dyn Files, dir: &Path) -> Result<Option<Self>, Fault> {
        let path = dir.join(IDENTITY);
        let shown = dir.display();
        if let Ok(Some(_)) = read_whole(files, &path, FileKind::Identity) {
            return Err(faults::unavailable(format!(
                "the data directory {shown} belongs to a node with a Raft log, not to one whose journal is on \
                 servers. To keep it on this disk, unset Journal__In. To move it, start the node that way with \
                 BACKUP_DIR, run `backup`, stop all nodes, and run `restore BACKUP_DIR --to postgres` (or `--to nats`) \
                 into a new data directory. To begin without this data, give the node an empty directory"
            )));
        }
        let identity = match read_whole(files, &path, FileKind::TapeIdentity).map_err(file_fault)? {
            None => return Ok(None),
            Some((LAYOUT, payload)) => Self::decode(payload).map_err(|error| error.to_string()),
            Some((layout, _)) => Err(format!(
                "it has layout {layout}, and this build reads {LAYOUT}; run the build that wrote it"
            )),
        };
        let unreadable = |why| faults::unreadable(format!("cannot read {}: {why}", path.display()));
        identity.map(Some).map_err(unreadable)
    }

    pub(super) fn check_complete(&self, dir: &Path) -> Result<(), Fault> {
        if !self.is_restoring {
            return Ok(());
        }
        Err(faults::unavailable(format!(
            "a restore into {} was interrupted: run `restore` again, which replaces its files",
            dir.display()
        )))
    }

    pub(super) fn check(&self, dir: &Path, options: &Options) -> Result<(), Fault> {
        self.check_complete(dir)?;
        let Self { name: owner, application: of, .. } = self;
        let dir = dir.display();
        let name = &options.replica.node;
        let application = &options.application;
        let why = if of != application {
            format!(
                "the data directory {dir} belongs to the application `{of}`, and this is \
                 `{application}`: set Catga__App={of}. Only if this is another program, give it its own directory"
            )
        } else if owner != name.as_str() {
            format!(
                "the data directory {dir} belongs to node `{owner}`, and this is `{name}`: start the node as \
                 `{owner}` (NODE_ID), or give `{name}` its own directory"
            )
        } else {
            return Ok(());
        };
        Err(faults::unavailable(why))
    }
}

impl DataDir {
    /// The application and the node that `dir` belongs to; none if it has no identity. Changes
    /// nothing.
    ///
    /// # Errors
    /// When the identity cannot be read, or is that of a node with a Raft log.
    pub fn owner(files: &dyn Files, dir: &Path) -> Result<Option<(String, NodeName)>, Fault> {
        Ok(Identity::read(files, dir)?
            .map(|identity| (identity.application, NodeName::new(identity.name))))
    }

    /// Binds the directory to the node of `options` and to the incarnation of `genesis`.
    pub(crate) async fn save_identity(
        &self,
        options: &Options,
        genesis: &Genesis,
        is_restoring: bool,
    ) -> Result<(), Fault> {
        let identity = Identity {
            name: options.replica.node.to_string(),
            application: genesis.application.clone(),
            incarnation: genesis.incarnation,
            segment_bytes: genesis.segment_bytes,
            is_restoring,
        };
        let path = self.dir.join(IDENTITY);
        let payload = identity.encode_to_vec();
        let written = write_whole(&*self.files, &path, FileKind::TapeIdentity, LAYOUT, &payload);
        written.await.map_err(file_fault)
    }
}
