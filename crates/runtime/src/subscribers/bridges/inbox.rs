//! An inbox turns the messages of a broker into commands. This file has [`Inbox`], with which a program declares the
//! source of the messages and the commands to run.
//!
//! A broker may deliver a message twice, but its command must take effect once. So the effect of the command also
//! records that the message is done. For a topic it stores the next offset of the partition. For a queue or a table it
//! stores the id of the message as an idempotency key, and the message is acknowledged only afterwards. A producer
//! may store a message twice in a topic, so the id of a topic's message is stored too, if it has one.
//!
//! The path of one message:
//! - [`intake`] runs on the one node that runs the inbox (its *owner*), and reads a queue or a topic.
//! - [`attempts`] takes a message from a reader, and retries it until its command or its failure is recorded.
//! - [`mapping`] turns the message into a command, and finds the tenant for which it acts.
//! - [`message_key`] recognizes a message that is delivered again.
//! - [`message_effect`] runs the command, and commits the effect.
//!
//! The sources, which all connect and reconnect through [`connection`]:
//! - [`partition`] reads one partition of a topic. [`partition_record`] is the stored position in a partition, and
//!   [`former_bookmarks`] are earlier positions, kept in case the brokers' address was wrong. [`offsets_ahead`] carries
//!   the positions over to a renamed inbox.
//! - [`table_intake`] reads the table of commands in the program's own database, and [`attempt_limit`] bounds how many
//!   rows run at once. [`database_check`] notices a restore of that database, and [`waiting_rows`] reports
//!   rows that this release cannot read. [`row_options`] applies the delay, the name and the limit of a row, and
//!   [`table_backlog`] counts the rows. [`key_order`] keeps the rows of a key in order, and [`row_cipher`] encrypts
//!   those that are taken.
//!
//! A message that cannot be run:
//! - [`failed_message`] is the event that keeps such a message in the journal.
//! - [`subscriber`] makes a dead letter of that event, and serves an operator's retry or discard.
//! - [`rerun`] runs the message of a dead letter again.

mod attempt_limit;
mod attempts;
mod connection;
mod database_check;
pub(crate) mod failed_message;
mod former_bookmarks;
pub(super) mod intake;
mod key_order;
mod mapping;
mod message_effect;
mod message_key;
pub(super) mod offsets_ahead;
mod partition;
mod partition_record;
mod rerun;
pub(super) mod row_cipher;
mod row_options;
pub(crate) mod subscriber;
mod table_backlog;
pub(super) mod table_intake;
mod waiting_rows;

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use catga_broker::{BrokerMessage, Consumer, Source};
use catga_vocabulary::{Command, Retry, SendPolicy, StreamName};

use self::intake::RunIntake;
use self::mapping::{CommandMapping, MapTenant};
use super::MapError;
use crate::base::message_type::MessageType;
use crate::command::admission::check_key_retention;
use crate::command::catalog::Catalog;
use crate::command::command_tables::CommandTables;
use crate::{Limits, StartFault};

/// The category that is reserved for inboxes. The stream `catga.inbox/NAME` stores an inbox's failed messages, and the
/// record `catga.inbox/NAME/PARTITION` stores its position in a partition.
const CATEGORY: &str = "catga.inbox";

/// Turns the messages of a queue or a topic into commands, each of which takes effect once.
///
/// # Messages
/// An inbox reads attributes with the prefixes `ce-`, `ce_`, `cloudEvents_` and `cloudEvents:` on each broker. It also
/// reads a structured CloudEvent in JSON that has its content type, but no batch.
///
/// The id of a message is the attribute `id` together with `source`, or else the broker's own id. A message with a
/// known id is a duplicate if it has the same type, key and body, and otherwise a dead letter. Each remembered id is an
/// idempotency key.
///
/// A command continues the trace of `traceparent`, and has the correlation id of `correlationid` or `correlation-id`.
/// It passes handler layers but no edge layers, and has no grants.
///
/// # Dead letters
/// A dead letter keeps its message as the event `catga.inbox.failed` in the stream `catga.inbox/NAME`. With root keys,
/// the body is encrypted until a successful retry or a discard erases its key. A message that has become a job has the
/// dead letter of a job. The rejection of a saga is its result, and no dead letter.
///
/// If a topic has removed unread messages, the inbox goes on with the oldest one, and a dead letter names the lost
/// offsets. If the inbox has stopped at a partition because the brokers' address was wrong, correct it and retry the
/// dead letter.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// use catga::bridges::{Inbox, MemoryBroker};
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "order.place")]
/// # struct Place { id: u64 }
///
/// let queue = MemoryBroker::new().queue("orders");
/// let builder = Catga::builder().take(Inbox::new("orders-in", queue).command::<Place>());
/// ```
#[must_use = "an inbox takes messages once it is passed to `Builder::take`"]
pub struct Inbox {
    pub(crate) name: &'static str,
    source: Source,
    /// The mappings are tried in this order, and the first one that returns a command wins.
    mappings: Vec<CommandMapping>,
    /// True if a message that maps to no command is skipped, instead of becoming a dead letter.
    ignores_others: bool,
    ignores_unknown_fields: bool,
    /// For some commands, by name: the version of a message that names none.
    assumed_versions: BTreeMap<&'static str, u32>,
    trusts_personal: bool,
    /// True if messages are known by their ids: each needs one, and the ids of its jobs derive from it. Otherwise they
    /// are known by their offsets, and an id only reveals a message that was published twice.
    relies_on_ids: bool,
    ignores_ids: bool,
    allows_missing_ids: bool,
    /// How long the journal remembers the id of a message; `None` for the default.
    key_retention: Option<Duration>,
    /// The principal of the inbox's commands.
    principal: Option<Arc<str>>,
    /// The program's function that finds the tenant of a message.
    map_tenant: Option<Box<MapTenant>>,
    /// True if the source is the program's own database. The inbox then trusts the principal that a row names.
    is_own_database: bool,
    /// True if the key of a message becomes the key of the saga that its command begins.
    has_saga_keys: bool,
    /// The retries and the timeout of each message. A message that becomes a job passes them on.
    policy: SendPolicy,
    /// The function that reads the source and runs the commands. `None` until the inbox is passed to `Builder::take`.
    pub(crate) run: Option<RunIntake>,
}

impl Inbox {
    /// Creates an inbox that has no commands yet. The journal stores its offsets and dead letters under `name`, so no
    /// subscriber may have the same name.
    pub fn new(name: &'static str, source: impl Into<Source>) -> Self {
        let source = match source.into() {
            // Let the adapter replace the topic with one that knows the inbox's name, if it needs that name.
            Source::Topic(topic) => Source::Topic(topic.for_inbox(name).unwrap_or(topic)),
            queue => queue,
        };
        let is_queue = matches!(source, Source::Queue(_));
        let is_own_database =
            matches!(&source, Source::Queue(queue) if queue.command_table().is_some());

        Self {
            name,
            source,
            mappings: Vec::new(),
            ignores_others: false,
            ignores_unknown_fields: false,
            assumed_versions: BTreeMap::new(),
            trusts_personal: false,
            // A queue has no offsets, so only the id reveals a redelivery.
            relies_on_ids: is_queue,
            ignores_ids: false,
            allows_missing_ids: false,
            key_retention: None,
            principal: None,
            map_tenant: None,
            is_own_database,
            has_saga_keys: is_own_database,
            policy: SendPolicy::default(),
            run: None,
        }
    }

    /// Decodes the JSON body of each message whose type is the name of `C`. If the inbox has no other command, it
    /// also decodes messages without a type, unless they are empty, as the tombstones of Kafka are.
    ///
    /// The type is the CloudEvents attribute `type`, or else a header or an AMQP property of that name. Another header,
    /// such as Spring's `__TypeId__`, needs [`map`](Self::map).
    ///
    /// A message with a value in a field that `C` lacks waits for a release that has the field, unless the inbox
    /// [ignores such fields](Self::ignore_unknown_fields). A message of a higher version waits too. If `C` has had another
    /// version, a message without one becomes a dead letter, unless the inbox [assumes one](Self::assume_version).
    ///
    /// For a row of the program's own database, a past version is upcast. That fails if the command uses MessagePack,
    /// the default, and the past version has a `Uuid` or a map with numbers as keys. Decode such rows with `map` and
    /// the attribute `CommandRow::VERSION`.
    pub fn command<C: Command>(mut self) -> Self {
        self.mappings.push(CommandMapping::by_type::<C>());
        self
    }

    /// Sends the command that `map` returns for a message.
    ///
    /// If `map` returns `None`, the message goes to the next [`command`](Self::command) or `map` of this inbox. If
    /// `map` fails, the message becomes a dead letter. If the type of a message is the name of `C`, and `map` only
    /// decodes it, a value in a field that `C` lacks makes it wait, as with `command`.
    ///
    /// With `map`, a message with a known id is a duplicate only if it has the same type, key and body, and also has
    /// the same headers or gives the same command. An inbox of the program's own database passes all rows to `map`, so
    /// no row waits for a release that has its command.
    pub fn map<C: Command>(
        mut self,
        map: impl Fn(&BrokerMessage) -> Result<Option<C>, MapError> + Send + Sync + 'static,
    ) -> Self {
        self.mappings.push(CommandMapping::custom(map));
        self
    }

    /// Skips the messages for which the inbox has no command.
    ///
    /// By default such a message becomes a dead letter. A row of the program's own database instead waits for a release
    /// that has its command.
    pub fn ignore_others(self) -> Self {
        Self { ignores_others: true, ..self }
    }

    /// Ends a message without a dead letter if its handler rejects it, such as the cancellation of an order that is
    /// cancelled already. The rejection is then only logged.
    ///
    /// By default a rejected message is a dead letter, since its producer gets no answer.
    pub fn ignore_rejection(mut self) -> Self {
        self.policy.ignores_rejection = true;
        self
    }

    /// Runs a message even if it has fields that its command lacks. It suits a producer that sends more than this
    /// program needs. By default such a message waits, and so do the later messages of its queue, partition or key.
    pub fn ignore_unknown_fields(self) -> Self {
        Self { ignores_unknown_fields: true, ..self }
    }

    /// Reads the messages of `C` that name no version as its `version`, also when their dead letters are retried.
    ///
    /// By default such a message becomes a dead letter if `C` has a past schema, or another version in another release,
    /// since an amount in euros looks like one in cents.
    pub fn assume_version<C: Command>(mut self, version: u32) -> Self {
        self.assumed_versions.insert(C::NAME, version);
        self
    }

    /// Requires an id in each message of a topic, as an inbox of a queue always does. A message without one becomes a
    /// dead letter. By default it runs, and runs again if it was published twice.
    pub fn deduplicate(self) -> Self {
        Self { relies_on_ids: true, ..self }
    }

    /// Runs each message of a topic, whatever its id, and stores no idempotency keys. It suits a producer that gives
    /// one id to different messages. A message that was published twice then takes effect twice.
    ///
    /// By default, a message with a known id is skipped, or becomes a dead letter if its content differs.
    pub fn ignore_ids(self) -> Self {
        Self { ignores_ids: true, ..self }
    }

    /// Remembers the id of each message for `time`: a day by default, and 30 days at most. Set it to the longest
    /// redelivery delay of the broker or the producer. It implies [`deduplicate`](Self::deduplicate).
    pub fn remembered(self, time: Duration) -> Self {
        Self { key_retention: Some(time), relies_on_ids: true, ..self }
    }

    /// Makes the [key](BrokerMessage::key) of each message the key of its saga, as an inbox of the program's own
    /// database always does.
    ///
    /// If a saga with that key already exists, the message joins it instead of beginning another. So a key must name
    /// one piece of work, such as an order. If a message has no key, its saga gets a generated key.
    pub fn keyed_sagas(self) -> Self {
        Self { has_saga_keys: true, ..self }
    }

    /// Accepts messages without an id. Such a message takes effect again if it is redelivered. By default, an inbox
    /// of a queue, or with [`deduplicate`](Self::deduplicate), makes such a message a dead letter.
    pub fn allow_missing_ids(self) -> Self {
        Self { allows_missing_ids: true, ..self }
    }

    /// Declares that only an outbox of this cluster writes to the source, so that its messages may have an encrypted
    /// [`Personal`](catga_vocabulary::Personal).
    ///
    /// By default such a message becomes a dead letter. Another producer could send the encrypted data of any person,
    /// and a response would decrypt it.
    pub fn trust_personal(self) -> Self {
        Self { trusts_personal: true, ..self }
    }

    /// Sets the principal of the inbox's commands. By default they have none, since message headers are not trusted. A
    /// row of the program's own database may name another principal.
    pub fn principal(self, principal: impl Into<Arc<str>>) -> Self {
        Self { principal: Some(principal.into()), ..self }
    }

    /// Runs the command of each message for the tenant that `tenant_of` returns, unless the message is a row of the
    /// program's own database that names its tenant. Each tenant has its own ids of messages and keys of sagas.
    ///
    /// The message becomes a dead letter if `tenant_of` fails, if the tenant is blank, or if the builder lacks
    /// `.separate_tenants()`. A producer that can choose the tenant reaches the data of all tenants.
    ///
    /// Let an inbox finish its messages before a release adds this, since one that is delivered both before and after
    /// runs twice.
    pub fn tenant(
        self,
        tenant_of: impl Fn(&BrokerMessage) -> Result<String, MapError> + Send + Sync + 'static,
    ) -> Self {
        Self { map_tenant: Some(Box::new(tenant_of)), ..self }
    }

    /// Limits the attempts at each message, and sets the delays between them. The later messages of a queue or a
    /// partition wait meanwhile. A message that becomes a job, such as one whose handler takes no `Tx`, gets this
    /// policy as its [`retry`](catga_vocabulary::SendOptions::retry).
    pub fn retry(mut self, retry: Retry) -> Self {
        self.policy.retry = Some(retry);
        self
    }

    /// Limits the time of each attempt, in place of `limits.deadline`, or of `limits.attempt_timeout` for a handler
    /// without a `Tx`.
    pub fn attempt_timeout(mut self, timeout: Duration) -> Self {
        self.policy.attempt_timeout = Some(timeout);
        self
    }

    /// The supervisor's time limit for an attempt. The inbox's own timeout is the deadline of the command, which ends
    /// the attempt before this limit does.
    fn time_limit(&self, limits: &Limits) -> Duration {
        limits.attempt_timeout.saturating_add(self.policy.attempt_timeout.unwrap_or_default())
    }

    /// The types of the inbox's commands.
    pub(crate) fn messages(&self) -> impl Iterator<Item = MessageType> {
        self.mappings.iter().map(|mapping| mapping.command_type)
    }

    fn command_names(&self) -> impl Iterator<Item = &'static str> {
        self.mappings.iter().map(|mapping| mapping.command_name)
    }

    /// True if the program has called [`map`](Self::map), whose function may read any message and any part of it.
    fn has_custom_mapping(&self) -> bool {
        self.mappings.iter().any(CommandMapping::is_custom)
    }

    /// Describes this inbox to the table of commands in the program's own database: its name, and the commands and
    /// versions that it can read. The caller fills in `incarnation` and `restores` if it needs them.
    fn consumer(&self) -> Consumer {
        let mut consumer = Consumer::default();
        consumer.inbox = self.name;
        consumer.takes_options = true;
        // The table holds back the rows that the inbox cannot read. A custom mapping might read any row, so in that
        // case declare no restrictions.
        if !self.has_custom_mapping() {
            let versions =
                self.mappings.iter().map(|mapping| (mapping.command_name, mapping.version));
            consumer.versions = versions.collect();
            consumer.waits_for_others = !self.ignores_others;
        }
        consumer
    }

    /// Adds the source to `tables` if it is the program's own database. When the journal does not know a saga, the node
    /// searches these tables: the saga's command may still be waiting there as a row.
    pub(crate) fn add_table_to(&self, tables: &CommandTables) {
        if let Source::Queue(queue) = &self.source
            && self.is_own_database
        {
            tables.add(Arc::clone(queue), self.consumer(), self.command_names().collect());
        }
    }

    /// Adds the configuration errors to `faults`.
    pub(crate) fn check(&self, faults: &mut Vec<StartFault>, catalog: &Catalog) {
        let mut reasons = Vec::from_iter(self.source.check().err());
        reasons.extend(self.policy.check().err());
        if let Some(retention) = self.key_retention {
            reasons.extend(check_key_retention(retention).err());
        }
        if self.ignores_ids && self.relies_on_ids {
            let why =
                "a queue, `.deduplicate()` and `.remembered(…)` need ids: remove `.ignore_ids()`";
            reasons.push(why.to_owned());
        }
        if self.mappings.is_empty() {
            reasons.push("it has no commands: add some with `.command::<C>()`".to_owned());
        }
        for (command, version) in &self.assumed_versions {
            let mut by_type = self.mappings.iter().filter(|mapping| !mapping.is_custom());
            if !by_type.any(|mapping| {
                mapping.command_name == *command && (1..=mapping.version).contains(version)
            }) {
                reasons.push(format!(
                    "`.assume_version({version})` needs a `.command` for `{command}` with at least that version"
                ));
            }
        }
        for command_name in self.command_names() {
            reasons.extend(catalog.check_source_of(command_name).err());
        }

        let name = self.name;
        faults.extend(reasons.into_iter().map(|reason| StartFault::Bridge { name, reason }));
    }

    /// The stream that keeps the failed messages of this inbox.
    pub(crate) fn stream(&self) -> StreamName {
        Self::stream_of(self.name)
    }

    /// The stream that keeps the failed messages of the inbox `name`.
    fn stream_of(name: &str) -> StreamName {
        StreamName::new(CATEGORY, name)
    }

    /// The key of the record that stores this inbox's position in `partition`.
    fn partition_key(&self, partition: &str) -> StreamName {
        Self::partition_key_of(self.name, partition)
    }

    /// The key of the record that stores the position of the inbox `name` in `partition`.
    fn partition_key_of(name: &str, partition: &str) -> StreamName {
        StreamName::new(CATEGORY, &(name, partition))
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Inbox({} from {})", self.name, self.source)
    }
}
