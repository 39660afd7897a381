pub(crate) mod attempt_limit;
pub(crate) mod execution;
pub(crate) mod failed_message;
pub(crate) mod former_bookmarks;
pub(crate) mod identity;
pub(crate) mod intake;
pub(crate) mod offsets;
pub(crate) mod partition;
pub(crate) mod partition_record;
pub(crate) mod queue_intake;
pub(crate) mod rerun;
pub(crate) mod restore_hold;
pub(crate) mod subscriber;
pub(crate) mod table_intake;
pub(crate) mod topic_intake;
pub(crate) mod waiting_rows;

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use catga_broker::{BrokerMessage, CommandRow, Consumer, Source};
use catga_core::secret_fields::with_blank_passwords;
use catga_core::{
    Command, Context, Decryption, EncodedCommand, StreamName, encoded, next_past, panic_message,
};

use self::identity::MessageKey;
use self::intake::RunIntake;
use super::MapError;
use super::cloud_event::{context_of, type_of};
use crate::base::context::NodeContext;
use crate::base::message_type::MessageType;
use crate::command::admission::check_key_retention;
use crate::command::catalog::Catalog;
use crate::command::command_tables::CommandTables;
use crate::{FindingCode, StartFault};

/// The reserved category of the offsets of inboxes, and of the streams of their failed messages.
const CATEGORY: &str = "catga.inbox";

const NO_BODY: &str = "it has no type and no body, like a tombstone; take it with `Inbox::map`, or skip \
                       it with `Inbox::ignore_others`";

/// The error of a message that stays at its source, since a dead letter would store its body.
pub(super) const HAS_PASSWORD: &str = "the command of the next message has a `Password`, which an inbox cannot keep off the \
                                       disk; the producer of the message must send a hash of the password";

/// The error of a mapping that becomes [`HAS_PASSWORD`].
#[derive(Debug, thiserror::Error)]
#[error("{HAS_PASSWORD}")]
struct HasPassword;

/// Turns the messages of a queue or a topic into commands, each of which takes effect once.
///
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
    pub(super) source: Source,
    mappings: Vec<CommandMapping>,
    ignores_others: bool,
    /// None unless the program has decided.
    trusts_personal: Option<bool>,
    /// True if ids are idempotency keys.
    pub(super) deduplicates: bool,
    pub(super) allows_missing_ids: bool,
    key_retention: Option<Duration>,
    principal: Option<Arc<str>>,
    /// True if the source is the program's own database, so that its messages are trusted.
    is_own_database: bool,
    has_saga_keys: bool,
    /// Set by the builder.
    pub(crate) run: Option<RunIntake>,
}

/// Turns some messages into commands of one type.
struct CommandMapping {
    command: &'static str,
    version: u32,
    message: MessageType,
    /// True if it applies only to messages whose type is the name of the command.
    is_by_type: bool,
    map: Box<Map>,
}

/// Deserializes within [`Inbox::read`], and encodes the command.
type Map = dyn Fn(&Inbox, &NodeContext, &BrokerMessage) -> Result<Option<EncodedCommand>, MapError>
    + Send
    + Sync;

impl Inbox {
    /// An inbox without commands. The journal stores its offsets and dead letters under `name`, which no subscriber
    /// may have.
    pub fn new(name: &'static str, source: impl Into<Source>) -> Self {
        let source = match source.into() {
            Source::Topic(topic) => Source::Topic(topic.for_inbox(name).unwrap_or(topic)),
            queue => queue,
        };
        let is_own_database = matches!(&source, Source::Queue(it) if it.command_table().is_some());
        Self {
            name,
            deduplicates: matches!(source, Source::Queue(_)),
            source,
            mappings: Vec::new(),
            ignores_others: false,
            trusts_personal: None,
            allows_missing_ids: false,
            key_retention: None,
            principal: None,
            is_own_database,
            has_saga_keys: is_own_database,
            run: None,
        }
    }

    /// Decodes the JSON body of each message whose type is the name of `C`. If the inbox has no other command, it
    /// also decodes messages without a type, unless they are empty, as the tombstones of Kafka are.
    pub fn command<C: Command>(self) -> Self {
        self.add::<C>(true, |message| decode(message).map(Some))
    }

    /// Sends the command that `map` returns. A message for which it returns none goes to the next
    /// [`command`](Self::command) or `map`. After an error the message is a dead letter.
    pub fn map<C: Command>(
        self,
        map: impl Fn(&BrokerMessage) -> Result<Option<C>, MapError> + Send + Sync + 'static,
    ) -> Self {
        self.add(false, map)
    }

    /// Skips the messages for which it has no command. By default they are dead letters, and the rows of the program's
    /// own database wait for a release that has their command.
    pub fn ignore_others(self) -> Self {
        Self { ignores_others: true, ..self }
    }

    /// Uses the id of each message of a topic as an idempotency key, as an inbox of a queue always does. A message
    /// that was published twice then takes effect once.
    pub fn deduplicate(self) -> Self {
        Self { deduplicates: true, ..self }
    }

    /// Remembers the id of each message for `time`: a day by default, and 30 days at most. Set it to the longest
    /// redelivery delay of the broker or the producer. It implies [`deduplicate`](Self::deduplicate).
    pub fn remembered(self, time: Duration) -> Self {
        Self { key_retention: Some(time), deduplicates: true, ..self }
    }

    /// Makes the [key](BrokerMessage::key) of each message the key of its saga, as an inbox of the program's own
    /// database always does. A used key joins its saga, so it must name one piece of work, such as an order. The saga
    /// of a message without a key gets a generated one.
    pub fn keyed_sagas(self) -> Self {
        Self { has_saga_keys: true, ..self }
    }

    /// Accepts messages without an id. Such a message takes effect again if it is redelivered. By default, an inbox
    /// that deduplicates makes it a dead letter.
    pub fn allow_missing_ids(self) -> Self {
        Self { allows_missing_ids: true, ..self }
    }

    /// Makes a dead letter of each message with an encrypted [`Personal`](catga_core::Personal). Use it unless only an
    /// outbox of this cluster writes to the source: a producer could send the data of any person, and a response would
    /// decrypt it.
    pub fn refuse_personal(self) -> Self {
        Self { trusts_personal: Some(false), ..self }
    }

    /// Declares that only an outbox of this cluster writes to the source, so that its messages may have an encrypted
    /// [`Personal`](catga_core::Personal). By default the inbox accepts such a message, and the health has the finding
    /// `personal-unverified`.
    pub fn trust_personal(self) -> Self {
        Self { trusts_personal: Some(true), ..self }
    }

    /// Sets the principal of its commands. By default they have none, since message headers are not trusted. A row
    /// of the program's own database may name another.
    pub fn principal(self, principal: impl Into<Arc<str>>) -> Self {
        Self { principal: Some(principal.into()), ..self }
    }

    fn add<C: Command>(
        mut self,
        is_by_type: bool,
        map: impl Fn(&BrokerMessage) -> Result<Option<C>, MapError> + Send + Sync + 'static,
    ) -> Self {
        let map = Box::new(move |inbox: &Self, node: &NodeContext, message: &BrokerMessage| {
            let command = inbox.read(node, || map(message));
            command?.as_ref().map(encode).transpose()
        });
        let message = MessageType::of::<C>();
        self.mappings.push(CommandMapping {
            command: C::NAME,
            version: C::VERSION,
            message,
            is_by_type,
            map,
        });
        self
    }

    /// The types of its messages.
    pub(crate) fn messages(&self) -> impl Iterator<Item = MessageType> {
        self.mappings.iter().map(|mapping| mapping.message)
    }

    pub(super) fn commands(&self) -> impl Iterator<Item = &'static str> {
        self.mappings.iter().map(|mapping| mapping.command)
    }

    /// This inbox for the table of the program's own database, without its journal.
    pub(super) fn consumer(&self) -> Consumer {
        let mut consumer = Consumer::default();
        consumer.inbox = self.name;
        // A `map` may read any row, so none waits.
        if self.mappings.iter().all(|mapping| mapping.is_by_type) {
            let version = |mapping: &CommandMapping| (mapping.command, mapping.version);
            consumer.versions = self.mappings.iter().map(version).collect();
            consumer.waits_for_others = !self.ignores_others;
        }
        consumer
    }

    /// Adds its source to `tables`, if that is the program's own database.
    pub(crate) fn add_table_to(&self, tables: &CommandTables) {
        if let Source::Queue(queue) = &self.source
            && self.is_own_database
        {
            tables.add(Arc::clone(queue), self.consumer(), self.commands().collect());
        }
    }

    /// Adds the configuration errors to `faults`.
    pub(crate) fn check(&self, faults: &mut Vec<StartFault>, catalog: &Catalog) {
        let mut reasons = Vec::from_iter(self.source.check().err());
        reasons.extend(self.key_retention.and_then(|time| check_key_retention(time).err()));
        if self.mappings.is_empty() {
            reasons.push("it has no commands: add some with `.command::<C>()`".to_owned());
        }
        for mapping in &self.mappings {
            reasons.extend(catalog.check_source_of(mapping.command).err());
        }
        let name = self.name;
        faults.extend(reasons.into_iter().map(|reason| StartFault::Bridge { name, reason }));
    }

    /// The command of `message`; none if the message is ignored.
    pub(crate) fn command_of(
        &self,
        node: &NodeContext,
        message: &BrokerMessage,
    ) -> Result<Option<EncodedCommand>, String> {
        // Fails even with `ignore_others`, since the type of the message is unknown.
        if message.is_structured() {
            return Err(
                "it is a structured CloudEvent, but not a single valid one in JSON".to_owned()
            );
        }
        // Otherwise the envelope of an event of any type could be decoded as the only command.
        let event = type_of(message).is_none().then(|| message.to_binary_mode_by_body()).flatten();
        let typed = event.as_ref().unwrap_or(message);
        let name = type_of(typed);
        let takes_untyped = self.mappings.len() == 1 && !message.body.is_empty();
        for CommandMapping { command, is_by_type, map, .. } in &self.mappings {
            let has_type = name.map_or(takes_untyped, |name| name == *command);
            if *is_by_type && !has_type {
                continue;
            }
            let message = if *is_by_type { typed } else { message };
            let mapped = catch_unwind(AssertUnwindSafe(|| map(self, node, message)))
                .unwrap_or_else(
                    |panic| Err(format!("panicked: {}", panic_message(&*panic)).into()),
                );
            match mapped {
                Ok(None) => {}
                Ok(command) => return Ok(command),
                Err(error) if error.is::<HasPassword>() => return Err(error.to_string()),
                Err(error) => return Err(format!("cannot read it as `{command}`: {error}")),
            }
        }
        match name {
            _ if self.ignores_others => Ok(None),
            Some(name) => Err(format!("the inbox has no command for the type `{name}`")),
            None if message.body.is_empty() => Err(NO_BODY.to_owned()),
            None => {
                Err("it has no type, and the inbox has no command for such messages".to_owned())
            }
        }
    }

    /// Calls `map`, and refuses or reports the personal data that it deserializes.
    fn read<R>(&self, node: &NodeContext, map: impl FnOnce() -> R) -> R {
        if self.trusts_personal == Some(false) {
            return Decryption::refuse_in(map);
        }
        let (mapped, has_personal) = Decryption::watch_in(map);
        if has_personal && self.trusts_personal.is_none() {
            let message = format!(
                "inbox `{}` has accepted an encrypted `Personal`, and a producer could send the data of any person; \
                 call `Inbox::trust_personal` if only your own outbox writes to its source, and else \
                 `Inbox::refuse_personal`",
                self.name
            );
            let finding = FindingCode::PersonalUnverified.finding(message);
            node.findings.warn(finding.with("inbox", self.name));
        }
        mapped
    }

    /// The idempotency key of `message`; none if it has no id, or the inbox does not deduplicate.
    pub(super) fn key_of(
        &self,
        message: &BrokerMessage,
        command: Option<&EncodedCommand>,
        catalog: &Catalog,
    ) -> Option<MessageKey> {
        if !self.deduplicates {
            return None;
        }
        let has_map = self.mappings.iter().any(|mapping| !mapping.is_by_type);
        let command = command.map(|EncodedCommand { name, payload, .. }| {
            let hash = catalog.get(name).ok().filter(|_| has_map).map_or(0, |entry| {
                let order = (entry.schemas.order)(payload).map_or(0, |order| order.lists);
                (entry.schemas.digest)(payload) ^ order
            });
            (&**name, hash)
        });
        MessageKey::of(self.stream().to_string(), message, command, has_map)
    }

    pub(crate) fn saga_key_of<'m>(&self, message: &'m BrokerMessage) -> Option<&'m str> {
        message.key.as_deref().filter(|_| self.has_saga_keys)
    }

    pub(crate) fn context_of(&self, message: &BrokerMessage) -> Context {
        let mut context = context_of(message);
        let of_row = message
            .attribute(CommandRow::PRINCIPAL)
            .filter(|it| self.is_own_database && !it.is_empty());
        context.principal = of_row.map(Arc::from).or_else(|| self.principal.clone());
        context.key_retention = self.key_retention;
        context
    }

    /// The stream of its failed messages.
    pub(crate) fn stream(&self) -> StreamName {
        Self::stream_of(self.name)
    }

    pub(crate) fn stream_of(name: &str) -> StreamName {
        StreamName::new(CATEGORY, name)
    }

    /// The record of its bookmark in `partition`.
    pub(super) fn partition_key(&self, partition: &str) -> StreamName {
        Self::partition_key_of(self.name, partition)
    }

    pub(super) fn partition_key_of(name: &str, partition: &str) -> StreamName {
        StreamName::new(CATEGORY, &(name, partition))
    }
}

/// Validates and encodes the command of a message.
fn encode<C: Command>(command: &C) -> Result<EncodedCommand, MapError> {
    EncodedCommand::of(command).map_err(|fault| {
        let (_, fields) = with_blank_passwords(|| encoded::<C::Format, _>(command));
        if fields.has_password { HasPassword.into() } else { fault.message().into() }
    })
}

/// Decodes the body, and upcasts it if the message names a past version.
fn decode<C: Command>(message: &BrokerMessage) -> Result<C, MapError> {
    let version = message.attribute(CommandRow::VERSION).map_or(Ok(C::VERSION), str::parse).ok();
    let Some(version) = version.filter(|it| *it <= C::VERSION) else {
        return Err(format!(
            "its version is unknown: this release supports versions up to {}",
            C::VERSION
        )
        .into());
    };
    match next_past(version, C::VERSION, C::past_command) {
        Some(upcast) => {
            Ok(upcast(&encoded::<C::Format, _>(&message.json::<serde_json::Value>()?)?)?)
        }
        None => Ok(message.json()?),
    }
}

impl fmt::Debug for Inbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Inbox({} from {})", self.name, self.source)
    }
}
