use catga_core::NodeName;
use catga_host::VariableError;
use catga_runtime::AnyBackend;

use super::{Kind, Servers};
use crate::DataDir;
use crate::config::SettingValues;
#[cfg(feature = "nats")]
use crate::{JournalStore, Nats};

impl Servers {
    /// Returns the servers and the data directory that the program selected, in either order. `data` is the backend if
    /// the backend is a data directory.
    pub(crate) fn of_backend(
        backend: &AnyBackend,
        data: Option<DataDir>,
    ) -> (Option<Self>, Option<DataDir>) {
        match backend.get::<Self>().cloned().or_else(|| data.as_ref()?.servers()) {
            Some(servers) => (Some(servers.clone()), servers.data),
            None => (None, data),
        }
    }

    /// Applies `values` to the program's servers, or to the servers selected by `journal.in`. Updates `name` if it is
    /// the default name.
    pub(crate) fn configured(
        former: Option<Self>,
        data: Option<DataDir>,
        values: SettingValues<'_>,
        name: &mut Option<NodeName>,
    ) -> Result<Self, VariableError> {
        let default_name = former.as_ref().and_then(|former| former.default_name().ok());
        name.take_if(|name| default_name.as_deref() == Some(name.as_str()));
        let kind = kind(former.as_ref().map(|former| &former.kind), values)?;
        let variables = values.variables().clone();
        let mut servers = match former {
            Some(former) => Self { kind, variables, ..former },
            None => Self::new(kind, variables),
        };
        servers.data = data;
        #[cfg(feature = "postgres")]
        {
            let links = &mut servers.links;
            if let Some(listen) = &mut links.listen {
                listen.set_port(values.variables().port()?.unwrap_or(listen.port()));
                listen.set_ip(values.variables().bind()?.unwrap_or(listen.ip()));
            }
            links.advertise = values.text("cluster.address").or(links.advertise.take());
        }
        if name.is_none() {
            *name = Some(NodeName::new(servers.default_name()?));
        }
        Ok(servers)
    }
}

fn kind(former: Option<&Kind>, values: SettingValues<'_>) -> Result<Kind, VariableError> {
    let store = values.text("journal.in").map(|store| store.to_ascii_lowercase());
    #[cfg(feature = "postgres")]
    let is_postgres = store.as_deref().map(|store| matches!(store, "postgres" | "postgresql"));
    match former {
        Some(connected @ Kind::Connected(..)) => Ok(connected.clone()),
        #[cfg(feature = "nats")]
        Some(Kind::Nats(nats)) => {
            with_values(Nats::clone(nats), values).map(Box::new).map(Kind::Nats)
        }
        #[cfg(feature = "postgres")]
        Some(Kind::Postgres(postgres)) if is_postgres != Some(false) => {
            let given = crate::Postgres::journal_from_variables(values.variables())?;
            Ok(Kind::Postgres(given.unwrap_or_else(|| postgres.clone())))
        }
        #[cfg(feature = "postgres")]
        None if is_postgres == Some(true) && !values.is_set("nats.url") => {
            super::required_postgres(values.variables()).map(Kind::Postgres)
        }
        _ => of_nats(store.unwrap_or_default(), values),
    }
}

#[cfg(feature = "nats")]
fn of_nats(_store: String, values: SettingValues<'_>) -> Result<Kind, VariableError> {
    Nats::from_variables(values.variables()).map(Box::new).map(Kind::Nats)
}

#[cfg(not(feature = "nats"))]
fn of_nats(value: String, _: SettingValues<'_>) -> Result<Kind, VariableError> {
    let expected = "this program was built without the feature `nats` of `catga`";
    Err(VariableError { name: "Journal__In", value, expected })
}

#[cfg(feature = "nats")]
fn with_values(mut nats: Nats, values: SettingValues<'_>) -> Result<Nats, VariableError> {
    nats.options = nats.options.with_variables(values.variables())?;
    let is_chosen = |names: &[&str]| {
        values.text("journal.in").is_none_or(|it| names.contains(&&*it.to_ascii_lowercase()))
    };
    // The program's store keeps its address, unless a setting overrides it.
    let store = match &nats.journal {
        #[cfg(feature = "redis")]
        JournalStore::Redis(redis) if is_chosen(&["redis", "valkey"]) => {
            let given = crate::Redis::journal_from_variables(values.variables())?;
            JournalStore::Redis(given.unwrap_or_else(|| redis.clone()))
        }
        #[cfg(feature = "postgres")]
        JournalStore::Postgres(postgres) if is_chosen(&["postgres", "postgresql"]) => {
            let given = crate::Postgres::journal_from_variables(values.variables())?;
            JournalStore::Postgres(given.unwrap_or_else(|| postgres.clone()))
        }
        JournalStore::JetStream if is_chosen(&["jetstream", "nats"]) => JournalStore::JetStream,
        _ => Nats::from_variables(values.variables())?.journal,
    };
    Ok(nats.journal(store))
}
