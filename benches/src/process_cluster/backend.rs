use std::process::Command;

/// Where the nodes keep their journal, and where their handlers run. By default in a Raft cluster, on its leader.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct Backend {
    /// Connect the nodes by these NATS servers, whose JetStream has the journal unless another store has it
    #[arg(long)]
    pub(crate) nats: Option<String>,
    /// Keep the journal in this Redis server
    #[arg(long, requires = "nats")]
    pub(crate) redis: Option<String>,
    /// Keep the journal in this replica set of MongoDB
    #[arg(long, requires = "nats", conflicts_with = "redis")]
    pub(crate) mongodb: Option<String>,
    /// Keep the journal in this PostgreSQL database
    #[arg(long, conflicts_with = "nats")]
    pub(crate) postgres: Option<String>,
    /// Run handlers on the node that is called
    #[arg(long)]
    pub(crate) balanced: bool,
    /// Run the handlers that take time too
    #[arg(long)]
    pub(crate) slow_handlers: bool,
}

impl Backend {
    /// Adds these options to the command line of a node.
    pub(super) fn pass_to(&self, command: &mut Command) {
        let servers = [
            ("--nats", &self.nats),
            ("--redis", &self.redis),
            ("--mongodb", &self.mongodb),
            ("--postgres", &self.postgres),
        ];
        for (option, url) in servers {
            command.args(url.iter().flat_map(|url| [option, url]));
        }
        command.args(self.balanced.then_some("--balanced"));
        command.args(self.slow_handlers.then_some("--slow-handlers"));
    }

    /// The servers with the journal; none for a Raft cluster.
    #[cfg(feature = "backends")]
    pub(super) fn servers(&self) -> Option<catga::Servers> {
        use catga::{Mongo, Nats, Postgres, Redis};

        let Some(nats) = self.nats.as_ref().map(Nats::new) else {
            return self.postgres.as_ref().map(|url| Postgres::new(url).into());
        };
        Some(match (&self.redis, &self.mongodb) {
            (Some(redis), _) => nats.journal(Redis::new(redis)).into(),
            (_, Some(mongo)) => nats.journal(Mongo::new(mongo)).into(),
            (None, None) => nats.into(),
        })
    }
}
