//! Starts one node. This is the only code of a node that depends on the choice of NATS, Redis, PostgreSQL or MongoDB.

use catga::prelude::*;
use catga::status::Survives;
use catga::{Nats, Postgres, Redis, Servers, VariableError};

use crate::service::{Billing, EventLog, Orders, routes};

/// The error for `--over mongodb` in a build without that feature.
pub(crate) const WITHOUT_MONGODB: &str = "--over mongodb needs a build with `--features mongodb`";

// The values of `--role`.
#[derive(Clone, Copy, clap::ValueEnum)]
pub(crate) enum Role {
    /// Handles commands and queries
    Api,
    /// Does the same, and issues the invoices
    Worker,
}

// The values of `--over`: the servers that the nodes run over.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Over {
    /// The journal is in JetStream, and the nodes communicate over NATS
    Nats,
    /// The journal is in Redis, and the nodes communicate over NATS
    Redis,
    /// The journal is in PostgreSQL, and the nodes communicate over their HTTP ports
    #[value(alias = "postgresql")]
    Postgres,
    /// The journal is in MongoDB, and the nodes communicate over NATS. It needs the feature `mongodb`
    #[value(alias = "mongo")]
    Mongodb,
}

impl Over {
    /// Fails if the setting `Journal__In` names another store than `--over`, since the setting would override the flag.
    pub(crate) fn check(self, config: &Config) -> Result<(), VariableError> {
        // The names by which the setting may call the chosen store, and the message if it has another value.
        let (stores, expected) = match self {
            // Nodes that communicate over NATS may keep their journal in any store.
            Self::Nats => return Ok(()),
            Self::Redis => {
                (["redis", "valkey"], "it contradicts --over redis: unset it, or change --over")
            }
            Self::Postgres => (
                ["postgres", "postgresql"],
                "it contradicts --over postgres: unset it, or change --over",
            ),
            Self::Mongodb => {
                (["mongodb", "mongo"], "it contradicts --over mongodb: unset it, or change --over")
            }
        };
        match config.variables().text("Journal__In")? {
            Some(value) if !stores.contains(&&*value.to_ascii_lowercase()) => {
                Err(VariableError { name: "Journal__In", value, expected })
            }
            _ => Ok(()),
        }
    }
}

/// Serves until a stop signal arrives.
pub(crate) async fn serve(role: Role, over: Over) -> catga::Result<()> {
    // This reads `catga.toml` and the environment. A variable overrides the file.
    let config = Config::load()?;
    let variables = config.variables();
    let _telemetry = catga::telemetry::start_from(variables)?;
    over.check(&config)?;

    let builder = Catga::builder()
        .service(|wiring| Orders { node: wiring.node_handle(), book: wiring.deferred_table() })
        .service(|_| EventLog);
    let builder = match role {
        Role::Api => builder,
        Role::Worker => builder.service(|_| Billing),
    };

    // By default, a node on NATS opens no port. These nodes serve HTTP, so they need `open_port`.
    let nats = || Nats::from_variables(variables).map(Nats::open_port);
    let servers: Servers = match over {
        Over::Nats => nats()?.into(),
        Over::Redis => nats()?.journal(Redis::from_variables(variables)?).into(),
        Over::Postgres => Postgres::from_variables(variables)?.into(),
        #[cfg(feature = "mongodb")]
        Over::Mongodb => nats()?.journal(catga::Mongo::from_variables(variables)?).into(),
        #[cfg(not(feature = "mongodb"))]
        Over::Mongodb => return Err(Fault::invalid(WITHOUT_MONGODB).into()),
    };
    // The example runs on a JetStream with its defaults, which loses the last orders in a power failure. Remove
    // `.durability_min` for real orders: the node then names the settings that its servers need.
    let builder = builder.servers(servers.app("catga")).durability_min(Survives::ProcessEnd);

    // The node keeps the history and the table in DATA_DIR. Without that variable, it reads the whole journal into
    // memory at each start.
    let node = builder.config(&config).start().await?;
    Ok(catga::serve(node, routes()).await?)
}
