use std::sync::Arc;

use catga_host::{BoxFuture, Host, MachineNeeds};
use catga_journal::WholeBackup;
use catga_runtime::{Backend, Backups, Limits, Parts, StartFault};
use catga_tape::{FormerJournal, Options};
use catga_vocabulary::{Fault, NodeName};

use super::Servers;
use super::checkpoint::TapeCheckpoint;
use super::peers::TapePeers;
use super::server::TapeServer;
use crate::DataDir;
use crate::backend::backup_gate::BackupGate;
use crate::backend::data_dir::log_checks;

impl Backend for Servers {
    fn check(&self, faults: &mut Vec<StartFault>) {
        let invalid = [self.application().err(), self.default_name().err()];
        faults.extend(invalid.into_iter().flatten().map(StartFault::from));
        #[cfg(feature = "nats")]
        if let super::Kind::Nats(nats) = &self.kind
            && !nats.trusts_network
            && !nats.options.is_protected()
        {
            let why = format!(
                "NATS at {} is on other machines, and each of its clients could write to the journal: log in \
                 (Nats__User and Nats__Password, Nats__Credentials, or Nats__TlsCert and Nats__TlsKey), or \
                 call `Nats::trust_network`",
                nats.options
            );
            faults.push(StartFault::Missing { option: "credentials", why });
        }
        // Also for an existing journal: the node cannot tell whether it is that of its own program.
        if self.is_unnamed() {
            let why = "programs without a name would share one journal on these servers. If this program has run \
                       without a name, set Catga__App=catga, since another name begins an empty journal. Give a new \
                       program its own name, with Catga__App or `.app(…)`";
            faults.push(StartFault::Missing { option: "app", why: why.to_owned() });
        }
        self.check_tls(faults);
        if let Some(data) = &self.data {
            data.check(faults);
        }
    }

    fn set_limits(&mut self, limits: &Limits) {
        self.start_wait = limits.start_wait;
    }

    fn set_backups(&mut self, backups: &Backups) {
        self.backups = Some(backups.clone());
    }

    fn forbid_founding_beside(&mut self, backups: &Backups) {
        self.guarded_backups = Some(Box::new(backups.clone()));
    }

    async fn open(self, host: Arc<dyn Host>, node: NodeName) -> Result<Parts, Fault> {
        self.open_boxed(host, node).await
    }
}

impl Servers {
    pub(crate) fn open_boxed(
        self,
        host: Arc<dyn Host>,
        node: NodeName,
    ) -> BoxFuture<'static, Result<Parts, Fault>> {
        // Boxed, so that this crate compiles it, and not each program again.
        Box::pin(async move {
            let mut options = self.options(node.clone())?;
            match &self.data {
                Some(data) => log_checks(&host, MachineNeeds::from(data)),
                None => tracing::warn!(
                    %node,
                    "this node has no data directory, so it keeps the whole history in \
                     memory and reads it again at each start; set a data directory for production"
                ),
            }
            #[cfg(all(feature = "http", feature = "nats"))]
            let http_port = match &self.kind {
                super::Kind::Nats(nats) => nats.open_http_port(&self.settings, &host).await?,
                _ => None,
            };
            let app = options.application.clone();
            let stores = self.stores(&*host, &app).await?;
            stores.check_unused(&*host, &app).await?;
            #[cfg(feature = "nats")]
            let marker = self.check_marker(&*host, &stores, &app).await?;
            let transport = self.transport(&host, &stores, &app, &node).await?;
            if let Some(backups) = self.guarded_backups.as_deref() {
                let listener = transport.port.as_ref().map(|(listener, _)| Arc::clone(listener));
                #[cfg(all(feature = "http", feature = "nats"))]
                let listener = listener.or_else(|| http_port.clone().map(|port| port as _));
                let gate = BackupGate::new(Arc::clone(&host), backups.clone(), listener);
                options.founding_gate = Some(Arc::new(gate));
            }
            let store = Arc::clone(&stores.journal);
            let courier = Arc::clone(&transport.courier);
            let opened = catga_tape::open(Arc::clone(&host), store, courier, options).await?;
            #[cfg(feature = "nats")]
            if let Some(marker) = marker {
                marker.update().await;
            }
            let survives = opened.journal.guarantees().survives;
            tracing::info!(%node, store = %stores.journal, %survives, "opened the journal");
            let mut parts = Parts::new(Arc::clone(&opened.journal))
                .balanced()
                .with_server(Arc::new(TapeServer::new(&stores.journal, &opened)))
                .with_locator(crate::tools::locate);
            if let Some(dir) = &opened.dir {
                parts = parts
                    .with_views(dir.files(), dir.views())
                    .with_cursors(dir.files(), dir.subscribers())
                    .with_data_dir(dir.path());
            }
            if let Some(keeper) = opened.checkpoint_keeper.clone() {
                parts = parts.with_checkpoint_database(Arc::new(TapeCheckpoint(keeper)));
            }
            #[cfg(all(feature = "http", feature = "nats"))]
            if let Some(listener) = http_port {
                parts = parts.with_listener(listener);
            }
            if let Some((listener, _)) = &transport.port {
                parts = parts.with_listener(Arc::clone(listener));
            }
            Ok(parts.with_peers(Arc::new(TapePeers::new(host, opened, transport))))
        })
    }

    /// Restores `backup` into `data`, and begins a new incarnation of the journal with it. Returns that incarnation.
    pub(crate) async fn restore(
        self,
        host: &Arc<dyn Host>,
        backup: &WholeBackup,
        data: DataDir,
        node: NodeName,
    ) -> Result<u64, Fault> {
        let servers = self.with_data(data);
        let options = servers.options(node)?;
        let stores = servers.stores(&**host, &options.application).await?;
        let running = servers.running_nodes(&**host, &stores, &options.application).await?;
        let former = FormerJournal { named: servers.replaced, running };
        catga_tape::restore(host, &*stores.journal, backup, &options, &former).await
    }

    fn options(&self, node: NodeName) -> Result<Options, Fault> {
        let application = self.application().map_err(|error| Fault::invalid(error.to_string()))?;
        let mut options = Options::new(application, node.clone());
        options.start_wait = self.start_wait;
        options.cuts_tape = self.cuts_log;
        options.keeps_checkpoint_in_store = self.keeps_checkpoint;
        options.backups = self.backups.clone().map(crate::tools::locate);
        options.unscheduled_backups =
            self.guarded_backups.as_deref().cloned().map(crate::tools::locate);
        options.retained_bytes = self.retained_bytes.unwrap_or(options.retained_bytes);
        if let Some(data) = self.data.clone() {
            options.data_dir = Some(MachineNeeds::from(&data).data_dir);
            let data = data.options(node);
            options.pace = data.pace;
            options.history_segment_bytes = data.history_segment_bytes;
            options.replica.engine_version_max = data.replica.engine_version_max;
            options.replica.limits = data.replica.limits;
            options.replica.archive = data.replica.archive;
            options.replica.archive_objects = data.replica.archive_objects;
            options.replica.restore_point_dir = data.replica.restore_point_dir;
        }
        Ok(options)
    }
}
