//! Test support for Catga programs: handlers without a node, and nodes on simulated machines.
//!
//! Add it as a dev-dependency beside `catga`.
//!
//! # Given, when, then
//!
//! [`given`] takes events, [`when`](Given::when) lets a service handle a message, and [`Then`] checks the
//! answer, the events and the conflicts with other commands. There is no node, and nothing to await.
//!
//! ```
//! # use catga::prelude::*;
//! # #[derive(Command, Serialize, Deserialize)]
//! # #[command(name = "account.withdraw", reply = i64, error = AccountError)]
//! # struct Withdraw { account: u32, amount: i64 }
//! # #[derive(Event, Serialize, Deserialize)]
//! # #[event(name = "account.opened", stream = Account, key = account)]
//! # struct Opened { account: u32, balance: i64 }
//! # #[derive(Event, Serialize, Deserialize)]
//! # #[event(name = "account.withdrawn", stream = Account, key = account)]
//! # struct Withdrawn { account: u32, amount: i64 }
//! # #[derive(DomainError, Clone, Debug, PartialEq, thiserror::Error, Serialize, Deserialize)]
//! # enum AccountError {
//! #     #[error("there is no such account")] NoAccount,
//! #     #[error("only {0} is left")] TooMuch(i64),
//! # }
//! # #[derive(Clone, Debug, PartialEq)]
//! # struct Account { balance: i64 }
//! # #[aggregate(name = "account")]
//! # impl Account {
//! #     fn opened(event: &Opened) -> Self { Self { balance: event.balance } }
//! #     fn withdrawn(&mut self, event: &Withdrawn) { self.balance -= event.amount; }
//! # }
//! # struct Accounts;
//! # #[service]
//! # impl Accounts {
//! #     async fn withdraw(&self, cmd: Withdraw, tx: &mut Tx) -> Answer<i64, AccountError> {
//! #         let mut account =
//! #             tx.load::<Account>(&cmd.account).await?.ok_or(AccountError::NoAccount)?;
//! #         if account.balance < cmd.amount {
//! #             return Err(AccountError::TooMuch(account.balance).into());
//! #         }
//! #         account.emit(Withdrawn { account: cmd.account, amount: cmd.amount });
//! #         Ok(account.balance)
//! #     }
//! # }
//! use catga_testkit::given;
//!
//! let opened = given().event(Opened { account: 7, balance: 100 });
//!
//! opened
//!     .when(&Accounts, Withdraw { account: 7, amount: 30 })
//!     .then_reply(70)
//!     .then_events([Withdrawn { account: 7, amount: 30 }])
//!     .then_conflicts_with([Withdrawn { account: 7, amount: 100 }]);
//!
//! opened
//!     .when(&Accounts, Withdraw { account: 7, amount: 101 })
//!     .then_rejected(AccountError::TooMuch(100))
//!     .then_nothing();
//! ```
//!
//! - To test only an aggregate or a projection, use [`Given::state`] or [`Given::projection`].
//! - A service that reads a projection gets a [`Given::view`].
//! - The method of a subscriber gets a [`Given::delivered`].
//! - [`encrypted`] returns personal data for events.
//! - [`Given::tenant`] separates tenants as a node does.
//! - [`Given::at`] sets the time, and [`Given::new_id`] returns the ids that the handler will get.
//!
//! # Sagas
//!
//! [`Given::when_saga`] runs a saga on a node in virtual time, and [`SagaTest::with_every_fault`] again for each
//! failure, crash and cancel.
//!
//! # Incidents
//!
//! [`Given::incident`] loads streams or a saga that a node has exported. [`Given::when_sent_to`] runs a command
//! again, and [`Then::then_as_recorded`] compares its outcome with the recorded one. [`Given::when_replayed`] fails for
//! the reason that has paused the saga.
//!
//! # Events of former releases
//!
//! [`Golden`] keeps one file for each event and version beside the tests. It fails when the program can no longer
//! read one of them.
//!
//! # Virtual clocks
//!
//! [`run`](run()) gives a test a [`VirtualHost`]: a day passes at once, the wall clock can go backwards,
//! the machine can crash. The same seed gives the same run, with the same [`Trace`].
//!
//! ```
//! use std::time::Duration;
//!
//! use catga::prelude::*;
//! # #[derive(Command, Serialize, Deserialize)]
//! # #[command(name = "bell.ring", reply = Timestamp)]
//! # struct Ring;
//! # struct Bells;
//! # #[service]
//! # impl Bells {
//! #     async fn ring(&self, _cmd: Ring, tx: &mut Tx) -> Answer<Timestamp> { Ok(tx.now()) }
//! # }
//! use catga_testkit::time;
//!
//! catga_testkit::run(7, async |host| {
//!     let node = Catga::builder().host(host.clone()).service(|_| Bells).start().await?;
//!     host.set_wall(time("2026-12-31T23:59:59Z"));
//!     host.advance(Duration::from_secs(86_401)).await; // at once
//!     assert_eq!(node.send(Ring).await, Ok(time("2027-01-02T00:00:00Z")));
//!     Ok::<_, catga::Error>(())
//! })
//! # .expect("a bell that rings");
//! ```
//!
//! A test with real sockets advances the clocks of a [`SkippingHost`] instead.
//!
//! # Simulated disks
//!
//! The files of the machine are on a [`SimDisk`](disk::SimDisk). It loses unsynced changes in a
//! [power cut](VirtualHost::power_cut), and can be full, slow or broken. [`CrashStates`](disk::CrashStates)
//! simulates a power loss after each change of a recorded run.
//!
//! # Simulated networks
//!
//! [Machines of one network](VirtualHost::in_network) connect over a [`SimNetwork`](network::SimNetwork),
//! whose paths can be slow, or cut in one direction. Their processes can be [paused](VirtualHost::pause).
//!
//! To run a cluster inside [`run`](run()):
//!
//! 1. Create a `SimNetwork`, and a machine for each node with [`VirtualHost::in_network`].
//! 2. Give each builder its machine with `.host(…)`, and
//!    `.cluster(Cluster::new("test", members).name("node1").data_dir("/data").trust_network())`. A member is a URL such
//!    as `http://node1:5001`.
//! 3. Await the starts together, since each initial member waits for the others.
//!
//! Each start counts as a new release, unless you call [`VirtualHost::set_build_id`]. For real processes, use `Servers`
//! of `catga-fleet`.

mod difference;
mod value;

mod encoded_event;
mod events;
mod past;
mod tenants;

mod given;
mod golden;
mod incident;
mod personal;
mod saga;
mod shards;
mod then;

pub use catga_virtual_host::{
    SkippingHost, Trace, VirtualHost, Wait, block_on, disk, network, run, time,
};
pub use events::{Events, IntoEvents};
pub use given::{Enter, Given, given};
pub use golden::Golden;
pub use incident::Replayed;
pub use personal::encrypted;
pub use saga::{SagaEnd, SagaTest};
pub use shards::{ShardCalls, TestShards};
pub use then::Then;
