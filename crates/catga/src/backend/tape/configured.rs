use std::path::Path;

use catga_config::{Config, JournalKind};
use catga_host::{Disk, VariableError};
use catga_runtime::AnyBackend;
use catga_vocabulary::{Fault, NodeName};

use super::{Kind, Servers};
use crate::DataDir;
#[cfg(feature = "nats")]
use crate::backend::{JournalStore, Nats};

impl Servers {
    /// Returns the servers that `journal.in` selects for a node of the launcher, and the default name of that node.
    ///
    /// # Errors
    /// When this build lacks their feature, or a setting is missing.
    #[doc(hidden)]
    pub fn of_config(config: &Config) -> Result<(Self, String), VariableError> {
        let kind = kind(None, config)?;
        #[cfg(all(feature = "http", feature = "nats"))]
        let kind = match kind {
            Kind::Nats(nats) => Kind::Nats(Box::new(nats.open_port())),
            other => other,
        };
        let servers = Self::new(kind, config.framework().clone());
        servers.default_name().map(|name| (servers, name))
    }

    /// The node on servers to which the data directory `dir` belongs, if any.
    ///
    /// # Errors
    /// When `dir` has a journal of its own, or cannot be read.
    #[doc(hidden)]
    pub fn owner_of(dir: &Path) -> Result<Option<NodeName>, Fault> {
        Ok(catga_tape::DataDir::owner(&Disk, dir)?.map(|(_, node)| node))
    }

    /// Returns the servers and the data directory that the program selected, whichever it named first. `data`
    /// is set if `backend` is a data directory.
    pub(crate) fn of_backend(
        backend: &AnyBackend,
        data: Option<DataDir>,
    ) -> (Option<Self>, Option<DataDir>) {
        match backend.get::<Self>().cloned().or_else(|| data.as_ref()?.servers()) {
            Some(servers) => (Some(servers.clone()), servers.data),
            None => (None, data),
        }
    }

    /// Applies `config` to the program's servers, or to the servers selected by `journal.in`. Updates `name` if it is
    /// the default name.
    pub(crate) fn configured(
        of_program: Option<Self>,
        data: Option<DataDir>,
        config: &Config,
        name: &mut Option<NodeName>,
    ) -> Result<Self, VariableError> {
        let default_name = of_program.as_ref().and_then(|servers| servers.default_name().ok());
        name.take_if(|name| default_name.as_deref() == Some(name.as_str()));
        let kind = kind(of_program.as_ref().map(|servers| &servers.kind), config)?;
        let settings = config.framework().clone();
        let mut servers = match of_program {
            Some(of_program) => Self { kind, settings, ..of_program },
            None => Self::new(kind, settings),
        };
        servers.data = data;
        config.framework().journal.cut_log.assign(&mut servers.cuts_log)?;
        config.framework().journal.checkpoint_in_database.assign(&mut servers.keeps_checkpoint)?;
        #[cfg(feature = "postgres")]
        {
            let links = &mut servers.links;
            let settings = config.framework();
            if let Some(listen) = &mut links.listen
                && !links.is_only_for_peers
            {
                listen.set_port(settings.http.port.get()?.unwrap_or(listen.port()));
                listen.set_ip(settings.http.bind.get()?.unwrap_or(listen.ip()));
            }
            settings.cluster.address.assign(&mut links.advertise)?;
        }
        if name.is_none() {
            *name = Some(NodeName::new(servers.default_name()?));
        }
        Ok(servers)
    }
}

fn kind(of_program: Option<&Kind>, config: &Config) -> Result<Kind, VariableError> {
    let settings = config.framework();
    match (of_program, settings.journal.r#in.get()?) {
        (Some(connected @ Kind::Connected(..)), _) => Ok(connected.clone()),
        #[cfg(feature = "nats")]
        (Some(Kind::Nats(nats)), _) => Ok(Kind::Nats(Box::new(apply(Nats::clone(nats), config)?))),
        #[cfg(feature = "postgres")]
        (Some(Kind::Postgres(postgres)), None | Some(JournalKind::Postgres)) => {
            let given = crate::Postgres::from_settings(&settings.postgres, config.variables())?;
            Ok(Kind::Postgres(given.unwrap_or_else(|| postgres.clone())))
        }
        #[cfg(feature = "postgres")]
        (None, Some(JournalKind::Postgres)) if !settings.nats.url.is_set() => {
            super::required_postgres(settings, config.variables()).map(Kind::Postgres)
        }
        #[cfg(feature = "nats")]
        _ => Nats::from_settings(settings, config.variables()).map(Box::new).map(Kind::Nats),
        #[cfg(not(feature = "nats"))]
        (_, store) => Err(settings.journal.r#in.error(match store {
            Some(JournalKind::Postgres) if cfg!(not(feature = "postgres")) => {
                "this program was built without the feature `postgres` of `catga`"
            }
            Some(JournalKind::Redis) => {
                "this program was built without the feature `redis` of `catga`"
            }
            Some(JournalKind::Mongo) => {
                "this program was built without the feature `mongodb` of `catga`"
            }
            _ => "this program was built without the feature `nats` of `catga`",
        })),
    }
}

#[cfg(feature = "nats")]
fn apply(mut nats: Nats, config: &Config) -> Result<Nats, VariableError> {
    let settings = config.framework();
    nats.options = nats.options.apply(&settings.nats)?;
    // The program's store keeps its address, unless a setting overrides it.
    let store = match (&nats.journal, settings.journal.r#in.get()?) {
        #[cfg(feature = "redis")]
        (JournalStore::Redis(redis), None | Some(JournalKind::Redis)) => {
            settings.redis.connection.get()?.map_or_else(|| redis.clone(), crate::Redis::new).into()
        }
        #[cfg(feature = "postgres")]
        (JournalStore::Postgres(postgres), None | Some(JournalKind::Postgres)) => {
            let given = crate::Postgres::from_settings(&settings.postgres, config.variables())?;
            given.unwrap_or_else(|| postgres.clone()).into()
        }
        #[cfg(feature = "mongodb")]
        (JournalStore::Mongo(mongo), None | Some(JournalKind::Mongo)) => {
            settings.mongo.connection.get()?.map_or_else(|| mongo.clone(), crate::Mongo::new).into()
        }
        (JournalStore::JetStream, None | Some(JournalKind::JetStream)) => JournalStore::JetStream,
        _ => Nats::from_settings(settings, config.variables())?.journal,
    };
    // No node can have used a store whose connection is invalid.
    nats.unused.extend(Nats::configured_stores(settings, config.variables()).unwrap_or_default());
    Ok(nats.journal(store))
}
