//! Runs a program as shards. Its declaration and the section `shards` go in; the task of one shard comes out, or the
//! processes of all.

mod calls;
mod runner;
mod section;
mod task;

use std::sync::Arc;

use catga::__private::DeclaredContract;
use catga::Builder;
use catga::applications::transport::CallTransport;
use catga::applications::{Export, Import, Shards};
use clap::{Args, FromArgMatches};

use self::calls::ShardCalls;
use self::section::ShardOptions;
use super::Launcher;

/// The contract and the shards of a program, for [`Launcher::parse_sharded`].
///
/// ```no_run
/// # use catga::prelude::*;
/// use catga::applications::{Export, Shards};
/// use catga_fleet::{Launcher, Sharding};
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "account.debit")]
/// # struct Debit { account: u64 }
///
/// contract! { pub AccountsApi: Debit }
///
/// let shards = |count| Shards::hashed("accounts", count).key(|it: &Debit| it.account);
/// let sharding = Sharding::of::<AccountsApi>(shards).each(|shard, builder| {
///     builder.export(shard.serve(Export::new().contract::<AccountsApi>().caller("shop")))
/// });
/// Launcher::parse_sharded("bank", sharding).run(); // with its services and routes
/// ```
#[must_use = "it has an effect once it is passed to `Launcher::parse_sharded`"]
pub struct Sharding {
    shards: Box<dyn Fn(usize) -> Shards>,
    connect: fn(&Shards, &ShardCalls, Builder) -> Builder,
    each: AddToShard,
}

type AddToShard = Box<dyn Fn(&Shard, Builder) -> Builder>;

/// The shard of a node, for [`Sharding::each`].
#[derive(Debug)]
#[non_exhaustive]
pub struct Shard {
    /// Its number, from 0.
    pub number: usize,
    /// The name of its application, such as `accounts-2`.
    pub name: String,
    /// Its transport, if the shards call each other over NATS. Imports can share it.
    pub nats: Option<Arc<dyn CallTransport>>,
}

impl Sharding {
    /// Declares shards that pass the messages of `C` to each other. `shards` gets the number of `--shards`, by default 1.
    /// For a fixed list, it may ignore that number.
    pub fn of<C: DeclaredContract>(shards: impl Fn(usize) -> Shards + 'static) -> Self {
        let each = Box::new(|_: &Shard, builder| builder);
        Self { shards: Box::new(shards), connect: connect::<C>, each }
    }

    /// Sets a function that adds what depends on the shard, such as exports to other callers.
    pub fn each(self, add: impl Fn(&Shard, Builder) -> Builder + 'static) -> Self {
        Self { each: Box::new(add), ..self }
    }
}

impl Shard {
    /// Puts `export` on the transport of the shards. If that is HTTP, the program needs `Routes::exports`.
    pub fn serve(&self, export: Export) -> Export {
        self.nats.clone().into_iter().fold(export, Export::over)
    }
}

impl Launcher {
    /// Does the same as [`parse`](Self::parse) for a program with shards. It adds the options `--shards` and `--shard`,
    /// and the settings of `docs/operate/shards.md`. The name of each shard is the id of its cluster.
    ///
    /// At its first start, each shard waits up to a minute until shard 0 confirms the list of shards.
    ///
    /// To go on without shards on the data of the single shard `accounts-0`, pass that name to [`parse`](Self::parse)
    /// as the id of the cluster. Add it to `BACKUP_DIR`, `storage.archive`, `--tls` and `Catga__App`, and on one
    /// machine to `DATA_DIR`.
    ///
    /// An application that has become the first of a placed list keeps its journal, backups and archive. The backups of
    /// the other shards lie in folders within its own, so `verify` each folder separately.
    pub fn parse_sharded(name: &'static str, sharding: Sharding) -> Self {
        Self::parse_sharded_with::<()>(name, sharding).0
    }

    /// Also returns the program's own options, as [`parse_with`](Self::parse_with) does.
    pub fn parse_sharded_with<O: Args>(name: &'static str, sharding: Sharding) -> (Self, O) {
        let (mut launcher, matches) = Self::parse_command(name, name, |command| {
            O::augment_args(ShardOptions::augment_args(command))
        });
        let flags = ShardOptions::from_arg_matches(&matches).unwrap_or_else(|error| error.exit());
        launcher.run_sharded = Some(Box::new(move |options, application| {
            Box::pin(task::run(sharding, flags, options, application))
        }));
        (launcher, O::from_arg_matches(&matches).unwrap_or_else(|error| error.exit()))
    }
}

fn connect<C: DeclaredContract>(shards: &Shards, calls: &ShardCalls, builder: Builder) -> Builder {
    let import = Import::sharded(shards.clone(), |number| calls.to[number].clone());
    let export = Export::new().contract::<C>().trusted_shards(shards);
    builder.shard(calls.own.number, import.contract::<C>()).export(calls.own.serve(export))
}

impl std::fmt::Debug for Sharding {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Sharding").finish_non_exhaustive()
    }
}
