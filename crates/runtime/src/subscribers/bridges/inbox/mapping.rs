//! Turns a received message into an encoded command, and into the context in which that command runs.
//!
//! An inbox has one [`CommandMapping`] for each call of [`Inbox::command`] or [`Inbox::map`]. With
//! `.command::<Place>()`, a message of the type `order.place` has its JSON body decoded as a `Place`.
//!
//! A message is not mapped if its version is in doubt, or if it has a field that this release would drop.
//!
//! The command acts for the tenant that its row names, or else for the one from [`Inbox::tenant`].

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use catga_broker::{BrokerMessage, CommandRow, RowOptions};
use catga_vocabulary::secret_fields::with_blank_passwords;
use catga_vocabulary::{
    Command, Context, Decryption, EncodedCommand, ErrorChain, Fault, Format, Shape,
    check_tenant_name, encoded, next_past, panic_message,
};

use super::Inbox;
use crate::base::context::NodeContext;
use crate::base::failure_events::OwnJson;
use crate::base::message_type::MessageType;
use crate::command::Commands;
use crate::command::releases::catalog::{InboxVersion, JournalCatalog};
use crate::command::schemas::{CommandSchemas, unread_field};
use crate::subscribers::bridges::MapError;
use crate::subscribers::bridges::cloud_event::{self, type_of};

/// The error of a message that has neither a type nor a body.
const NO_BODY: &str = "it has no type and no body, like a tombstone; take it with `Inbox::map`, or skip \
                       it with `Inbox::ignore_others`";

/// The error of a message whose command has a password. Such a message stays at its source, since a dead letter would
/// store the password with the body.
pub(super) const HAS_PASSWORD: &str = "the command of the next message has a `Password`, which an inbox cannot \
                                       keep off the disk; the producer of the message must send a hash of the \
                                       password";

/// The error of a message that stays at its source, until another release reads it or an operator skips it. It is a
/// type, so that it can be distinguished from the program's own errors inside a [`MapError`].
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
struct LeftAtSource(String);

/// Why a message has no command.
struct Unmapped {
    /// The text for the dead letter.
    error: String,
    is_left_at_source: bool,
}

/// The function of [`Inbox::tenant`].
pub(super) type MapTenant = dyn Fn(&BrokerMessage) -> Result<String, MapError> + Send + Sync;

impl From<String> for Unmapped {
    fn from(error: String) -> Self {
        Self { error, is_left_at_source: false }
    }
}

/// What an inbox has read from a message that it does not ignore.
pub(super) struct MappedMessage {
    /// The command, or the text for the dead letter.
    pub(super) command: Result<EncodedCommand, String>,
    /// True if the message has no command, and must wait at its source instead of becoming a dead letter.
    pub(super) is_left_at_source: bool,
    /// Also set if the message has failed, so that it does not pass for a duplicate of another tenant's message.
    pub(super) tenant: Option<Arc<str>>,
}

/// Turns some messages into commands of one type.
pub(super) struct CommandMapping {
    pub(super) command_name: &'static str,
    /// The version of the command in this release.
    pub(super) version: u32,
    pub(super) command_type: MessageType,
    kind: MappingKind,
    map: Box<MapMessage>,
}

/// Which messages a mapping gets.
enum MappingKind {
    /// From [`Inbox::command`]: it gets the messages whose type is the name of the command.
    ByType,
    /// From [`Inbox::map`]: it gets every message, and the program's function decides.
    Custom,
}

/// Reads the command of a message, and encodes it. Returns `None` if the message is not for this mapping.
type MapMessage =
    dyn Fn(&Inbox, &BrokerMessage) -> Result<Option<EncodedCommand>, MapError> + Send + Sync;

impl CommandMapping {
    /// The mapping that decodes the JSON body of each message whose type is the name of `C`.
    pub(super) fn by_type<C: Command>() -> Self {
        Self::new::<C>(MappingKind::ByType, |inbox, message| decode(inbox, message).map(Some))
    }

    /// The mapping that passes every message to the program's function `map`.
    pub(super) fn custom<C: Command>(
        map: impl Fn(&BrokerMessage) -> Result<Option<C>, MapError> + Send + Sync + 'static,
    ) -> Self {
        Self::new(MappingKind::Custom, move |inbox, message| {
            let Some(command) = map(message)? else { return Ok(None) };
            if !inbox.ignores_unknown_fields && is_plainly_decoded(message, &command) {
                check_fields::<C>(message)?;
            }
            Ok(Some(command))
        })
    }

    fn new<C: Command>(
        kind: MappingKind,
        map: impl Fn(&Inbox, &BrokerMessage) -> Result<Option<C>, MapError> + Send + Sync + 'static,
    ) -> Self {
        let map_and_encode = move |inbox: &Inbox, message: &BrokerMessage| {
            let command = inbox.guard_personal(|| map(inbox, message))?;
            command.as_ref().map(encode).transpose()
        };
        Self {
            command_name: C::NAME,
            version: C::VERSION,
            command_type: MessageType::of::<C>(),
            kind,
            map: Box::new(map_and_encode),
        }
    }

    pub(super) fn is_custom(&self) -> bool {
        matches!(self.kind, MappingKind::Custom)
    }

    /// Runs the mapping on `message`. An error or a panic in the program's function becomes the error text of a dead
    /// letter.
    fn apply(
        &self,
        inbox: &Inbox,
        message: &BrokerMessage,
    ) -> Result<Option<EncodedCommand>, Unmapped> {
        catching_panics(|| (self.map)(inbox, message)).map_err(|error| {
            if error.is::<LeftAtSource>() {
                return Unmapped { error: error.to_string(), is_left_at_source: true };
            }
            let command = self.command_name;
            let causes = ErrorChain::of_error(&*error).text;
            format!("cannot read it as `{command}`: {causes}").into()
        })
    }
}

impl Inbox {
    /// Reads the command and the tenant of `message`. Returns `None` if the inbox ignores the message.
    pub(super) fn map_message(
        &self,
        message: &BrokerMessage,
        commands: &Commands,
    ) -> Option<MappedMessage> {
        let command = self.command_of(message, &commands.releases.catalog).transpose()?;
        let (tenant, checked) = match self.tenant_of(message) {
            Ok(tenant) => (tenant.clone(), check_tenant(&commands.node, tenant.as_deref())),
            Err(error) => (None, Err(error)),
        };
        let is_left_at_source = command.as_ref().is_err_and(|unmapped| unmapped.is_left_at_source);
        let command = command.map_err(|unmapped| unmapped.error);
        let command = command.and_then(|command| checked.map(|()| command));
        Some(MappedMessage { command, is_left_at_source, tenant })
    }

    /// Maps `message` to its command. Returns `None` if the inbox ignores the message. An error is the text for the
    /// dead letter of the message.
    fn command_of(
        &self,
        message: &BrokerMessage,
        catalog: &JournalCatalog,
    ) -> Result<Option<EncodedCommand>, Unmapped> {
        // A structured CloudEvent has its attributes in the body. `Intake::take` has already unpacked it if it is
        // valid, so this one is invalid. Fail even with `ignore_others`: its type is unknown, so it might be a message
        // that the inbox wants.
        if message.is_structured() {
            let error = "it is a structured CloudEvent, but not a single valid one in JSON";
            return Err(error.to_owned().into());
        }

        // If the message has no type, try to unpack it as a structured CloudEvent that merely lacks its content type.
        // Otherwise an inbox with a single command, which accepts untyped messages, could decode the envelope of any
        // CloudEvent as that command.
        let unpacked =
            if type_of(message).is_none() { message.to_binary_mode_by_body() } else { None };
        let typed_message = unpacked.as_ref().unwrap_or(message);
        let message_type = type_of(typed_message);
        let takes_untyped = self.mappings.len() == 1 && !message.body.is_empty();

        for mapping in &self.mappings {
            let has_type = message_type.map_or(takes_untyped, |name| name == mapping.command_name);
            let input = match mapping.kind {
                MappingKind::ByType if has_type => {
                    self.check_other_versions(typed_message, mapping, catalog)?;
                    typed_message
                }
                MappingKind::ByType => continue,
                MappingKind::Custom => message,
            };
            if let Some(command) = mapping.apply(self, input)? {
                return Ok(Some(command));
            }
        }

        if self.ignores_others {
            return Ok(None);
        }
        let error = match message_type {
            Some(name) => format!("the inbox has no command for the type `{name}`"),
            None if message.body.is_empty() => NO_BODY.to_owned(),
            None => "it has no type, and the inbox has no command for such messages".to_owned(),
        };
        Err(error.into())
    }

    /// The version in which `message` has the `command`, whose version in this release is `current`. `has_past` tells
    /// whether the command has a past schema. A message of a higher version is [`LeftAtSource`].
    fn version_of(
        &self,
        message: &BrokerMessage,
        command: &str,
        current: u32,
        has_past: fn() -> bool,
    ) -> Result<u32, MapError> {
        if let Some(named) = message.attribute(CommandRow::VERSION) {
            let supported = || format!("this release supports versions up to {current}");
            return match named.parse::<u32>() {
                Ok(version) if version <= current => Ok(version),
                Ok(version) => Err(LeftAtSource(format!(
                    "`{command}` has version {version}, and {}",
                    supported()
                ))
                .into()),
                Err(_) => Err(format!("its version is unknown: {}", supported()).into()),
            };
        }
        if let Some(assumed) = self.assumed_versions.get(command) {
            return Ok(*assumed);
        }
        if !has_past() {
            return Ok(current);
        }
        Err(self.without_version("the command has past versions").into())
    }

    /// Fails if `message` names no version, and the journal knows another version of its command.
    fn check_other_versions(
        &self,
        message: &BrokerMessage,
        mapping: &CommandMapping,
        catalog: &JournalCatalog,
    ) -> Result<(), String> {
        let command = mapping.command_name;
        if message.attribute(CommandRow::VERSION).is_some()
            || self.assumed_versions.contains_key(command)
        {
            return Ok(());
        }
        let Some(other) = catalog.other_version(self.name, command, mapping.version) else {
            return Ok(());
        };
        Err(self.without_version(&format!("another release has version {other} of `{command}`")))
    }

    /// The error of a message without a version. `doubt` says why the version of this release cannot be assumed.
    fn without_version(&self, doubt: &str) -> String {
        let source = if self.is_own_database {
            "pass `version` to `catga.send`".to_owned()
        } else {
            format!("let its producer set the attribute `{}`", CommandRow::VERSION)
        };
        format!(
            "it has no version, and {doubt}; {source}, or add `.assume_version::<C>(VERSION)` to the inbox and retry \
             this dead letter"
        )
    }

    /// What the record of this release says about the inbox.
    pub(crate) fn versions(&self) -> impl Iterator<Item = InboxVersion> {
        let decoded = self.mappings.iter().filter(|mapping| !mapping.is_custom());
        decoded.filter(|mapping| mapping.version > 1).map(|mapping| InboxVersion {
            inbox: self.name.to_owned(),
            command: mapping.command_name.to_owned(),
            version: mapping.version,
            assumed: self.assumed_versions.get(mapping.command_name).copied(),
        })
    }

    /// Calls `map`, which may deserialize encrypted personal data only if the inbox trusts its source.
    fn guard_personal<R>(&self, map: impl FnOnce() -> R) -> R {
        if self.trusts_personal {
            Decryption::allow_stored_in(map)
        } else {
            Decryption::refuse_in(map)
        }
    }

    /// The key for the saga that the command of `message` may begin; `None` if the saga gets a generated key.
    pub(super) fn saga_key_of<'m>(&self, message: &'m BrokerMessage) -> Option<&'m str> {
        if self.has_saga_keys { message.key.as_deref() } else { None }
    }

    /// The context in which the command of `message` runs.
    pub(super) fn context_of(&self, message: &BrokerMessage, tenant: Option<Arc<str>>) -> Context {
        let mut context = cloud_event::context_of(message);
        context.principal = match message.attribute(CommandRow::PRINCIPAL) {
            // At a broker, any producer could set this attribute. Only the program's own database is trusted.
            Some(named) if self.is_own_database && !named.is_empty() => Some(Arc::from(named)),
            _ => self.principal.clone(),
        };
        context.tenant = tenant;
        context.key_retention = self.key_retention;
        context
    }

    /// The tenant of `message`, not yet [checked](check_tenant). An error is the text for its dead letter.
    pub(super) fn tenant_of(&self, message: &BrokerMessage) -> Result<Option<Arc<str>>, String> {
        if let Some(tenant) = self.tenant_of_row(message) {
            return Ok(Some(tenant.into()));
        }
        let Some(map_tenant) = &self.map_tenant else { return Ok(None) };
        match catching_panics(|| self.guard_personal(|| map_tenant(message))) {
            Ok(tenant) => Ok(Some(tenant.into())),
            Err(error) => {
                let causes = ErrorChain::of_error(&*error).text;
                Err(format!("cannot find its tenant: {causes}"))
            }
        }
    }

    /// The options of `message` as JSON; `None` unless it is a row with options for a job.
    pub(super) fn row_options_of<'m>(&self, message: &'m BrokerMessage) -> Option<&'m str> {
        let json = self.trusted_options(message)?;
        // A tenant alone does not make the row a job, which would lose the order of its key.
        let needs_no_send = RowOptions::parse(json).is_ok_and(|options| !options.needs_send());
        if needs_no_send { None } else { Some(json) }
    }

    /// The tenant that the row `message` names. If its options are unreadable, `apply_row_options` fails the row.
    fn tenant_of_row(&self, message: &BrokerMessage) -> Option<String> {
        RowOptions::parse(self.trusted_options(message)?).ok()?.tenant
    }

    fn trusted_options<'m>(&self, message: &'m BrokerMessage) -> Option<&'m str> {
        // At a broker, any producer could set this attribute, and so choose a tenant or replace a job by its name.
        if self.is_own_database { message.attribute(CommandRow::OPTIONS) } else { None }
    }
}

/// Calls a function of the program, and turns its panic into an error.
pub(super) fn catching_panics<R>(map: impl FnOnce() -> Result<R, MapError>) -> Result<R, MapError> {
    catch_unwind(AssertUnwindSafe(map))
        .unwrap_or_else(|panic| Err(format!("panicked: {}", panic_message(&*panic)).into()))
}

/// Validates and encodes the command of a message.
fn encode<C: Command>(command: &C) -> Result<EncodedCommand, MapError> {
    EncodedCommand::of(command).map_err(|fault| {
        // Find out whether a `Password` field has caused the failure: encode again with the passwords blanked, which
        // reports whether there were any.
        let (_, fields) = with_blank_passwords(|| encoded::<C::Format, _>(command));
        if fields.has_password {
            LeftAtSource(HAS_PASSWORD.to_owned()).into()
        } else {
            fault.message().into()
        }
    })
}

/// Decodes the JSON body of `message`, and upcasts it if the message has a past version of the command.
fn decode<C: Command>(inbox: &Inbox, message: &BrokerMessage) -> Result<C, MapError> {
    // A past schema that the program decodes by hand is not listed.
    let has_past =
        || !C::PAST_SCHEMAS.is_empty() || next_past(1, C::VERSION, C::past_command).is_some();
    let version = inbox.version_of(message, C::NAME, C::VERSION, has_past)?;
    let checks_fields = !inbox.ignores_unknown_fields;

    let Some(upcast) = next_past(version, C::VERSION, C::past_command) else {
        // Decode first: a message that no release can read becomes a dead letter, and does not hold up the others.
        let command = message.json()?;
        if checks_fields {
            check_fields::<C>(message)?;
        }
        return Ok(command);
    };

    // Convert the JSON body to the command's own format, which need not be JSON, since the upcaster reads that.
    let body = message.json::<serde_json::Value>()?;
    let payload = encoded::<C::Format, _>(&body)?;
    let command = upcast(&payload)?;
    if checks_fields {
        CommandSchemas::of::<C>()
            .check_whole(version, &payload)
            .map_err(|fault| leave_at_source(&fault))?;
    }
    Ok(command)
}

/// Leaves `message` at its source if its body has a value that `C` would drop.
fn check_fields<C: Command>(message: &BrokerMessage) -> Result<(), MapError> {
    let body = catga_host::without_mark(&message.body);
    match Shape::of::<OwnJson, C>().unread::<OwnJson>(body, C::RETIRED) {
        Some(field) => Err(leave_at_source(&unread_field(C::NAME, None, &field))),
        None => Ok(()),
    }
}

/// True if `message` has the type of `C`, and `command` equals its body as serde decodes it. If not, the function of
/// `Inbox::map` may have left out fields on purpose.
fn is_plainly_decoded<C: Command>(message: &BrokerMessage, command: &C) -> bool {
    let digest =
        |command: &C| encoded::<C::Format, _>(command).ok().map(|bytes| C::Format::digest(&bytes));
    type_of(message) == Some(C::NAME)
        && message.json::<C>().is_ok_and(|plain| digest(&plain) == digest(command))
}

/// The error of a message that has a value which this release would drop.
fn leave_at_source(unread: &Fault) -> MapError {
    let why = format!(
        "{}; if the producer sends further fields on purpose, add `.ignore_unknown_fields()` to the inbox",
        unread.message()
    );
    LeftAtSource(why).into()
}

/// Fails with the text for a dead letter if no command can act for `tenant`.
pub(super) fn check_tenant(node: &NodeContext, tenant: Option<&str>) -> Result<(), String> {
    let Some(tenant) = tenant else { return Ok(()) };
    check_tenant_name(tenant)?;
    node.check_tenant(Some(tenant)).map_err(|fault| fault.message().to_owned())
}
