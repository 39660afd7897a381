//! Runs one node in this process.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::Duration;

use catga::backend::{Backend, Memory, Parts};
use catga::enrolment::Enrolment;
use catga::host::{Host, Severity, StopSignals};
use catga::prelude::*;
use catga::status::{NodeName, Survives};
use catga::{DataDir, Servers};

use super::members::Member;
use super::settings::Settings;
use super::{Application, Outcome, setup};
use crate::end_with_parent;

/// The options of a node.
pub(super) struct NodeOptions {
    pub(super) name: String,
    pub(super) storage: Storage,
    /// Exits when standard input closes.
    pub(super) with_parent: bool,
    pub(super) settings: Box<Settings>,
}

/// Where a node stores its data.
pub(super) enum Storage {
    /// In memory: all data is lost when the process exits.
    Memory,
    /// On the disk of a single node.
    Disk(Data),
    /// On the disks of a cluster.
    Cluster(Member, Data),
    /// On servers, with the checkpoints on the disk of the node.
    Servers(Box<Servers>, Data),
}

/// A data directory.
pub(super) struct Data {
    pub(super) path: PathBuf,
    /// Trims the log early, so that other nodes need snapshots.
    pub(super) short_log: bool,
}

impl Data {
    pub(super) fn dir(&self) -> DataDir {
        let dir = DataDir::new(&self.path);
        if self.short_log {
            dir.checkpoint_bytes(64 << 10)
                .checkpoint_interval(Duration::from_millis(100))
                .log_kept_bytes(64 << 10)
                .segment_bytes(256 << 10)
        } else {
            dir
        }
    }
}

/// Runs a node until a signal stops it.
pub(super) async fn serve(application: &Application, options: NodeOptions) -> Outcome {
    let settings = &*options.settings;
    let given = settings.config.framework();
    let _telemetry = catga::telemetry::start_from(settings.variables())?;
    super::settings::warn_of_foreign(application);
    if options.with_parent {
        end_with_parent()?;
    }
    // A signal must stop the node also during the setup and while it waits for its peers, which may take minutes.
    let mut signals = StopSignals::listen()?;
    let (builder, routes) = tokio::select! {
        prepared = setup::run(application, &settings.config, settings.routes(application)) => prepared?,
        () = signals.next() => return Ok(ExitCode::SUCCESS),
    };
    let builder = builder.name(options.name).config(&settings.config).signals(signals);
    // Join tokens are exchanged for certificates, so only nodes with TLS serve enrolment.
    let (builder, routes) = match &options.storage {
        Storage::Cluster(member, _) if member.has_tls(given) => {
            let member = member.clone();
            let id = application.cluster_id;
            let given = given.clone();
            let builder = builder.service(move |n| member.enrolment(n, id, &given));
            (builder, Enrolment::routes(routes))
        }
        _ => (builder, routes),
    };
    let started = match &options.storage {
        Storage::Memory => {
            // `--memory` has asked for that.
            builder.backend(OnlyMemory).durability_min(Survives::Nothing).start().await
        }
        Storage::Disk(data) => builder.data_dir(data.dir()).start().await,
        Storage::Servers(servers, data) => {
            builder.servers(Servers::clone(servers)).data_dir(data.dir()).start().await
        }
        Storage::Cluster(member, data) => {
            builder
                .cluster(member.cluster(application, data.dir(), &settings.config)?)
                .start()
                .await
        }
    };
    let node = match started {
        Err(error) if error.is_stopped() => return Ok(ExitCode::SUCCESS),
        started => started?,
    };
    log_durability(&node, &options.storage);
    if let Storage::Disk(data) | Storage::Cluster(_, data) | Storage::Servers(_, data) =
        &options.storage
        && settings.local_backup_dir().is_some()
        && let Some(check) = settings.check_backups(&data.path).await
        && check.severity > Severity::Good
    {
        tracing::warn!("{check}");
    }
    catga::serve(node, routes).await?;
    Ok(ExitCode::SUCCESS)
}

/// The backend of `--memory`. With [`Memory`] itself, `DATA_DIR` would move the data to disk.
#[derive(Debug)]
struct OnlyMemory;

impl Backend for OnlyMemory {
    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        Memory.open(host, node).await
    }
}

fn log_durability(node: &Node, storage: &Storage) {
    let survives = node.cluster().status().guarantees.survives;
    match storage {
        // The backend has logged its store.
        Storage::Servers(..) => {}
        Storage::Memory => {
            tracing::warn!(%survives, "nothing is stored: all data is lost when the process exits");
        }
        Storage::Disk(data) | Storage::Cluster(_, data) => {
            let dir = std::path::absolute(&data.path).unwrap_or_else(|_| data.path.clone());
            tracing::info!(data = %dir.display(), %survives, "acknowledged commands are stored on disk");
        }
    }
}
