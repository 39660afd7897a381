//! The traits of commands, queries and events: their names, versions and checks, and the upcasts from their past
//! schemas.

mod check;
mod encoded_command;
mod past;

pub use self::check::FieldFaults;
pub use self::encoded_command::EncodedCommand;
pub use self::past::{
    MadeOf, Past, ReadPast, check_command_shapes, check_folded_names, check_shapes, count_names,
    join_names, next_past,
};
use crate::{DomainError, Format, Schema, Stream, StreamName, StreamPlace, Tag, Wire};

/// A command, a query or an event.
///
/// Implement it with `#[derive(Command)]`, `#[derive(Query)]` or `#[derive(Event)]`. Its name is stored and
/// sent and does not depend on the Rust type, so that types can be renamed and moved.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a message",
    label = "not a command, a query or an event",
    note = "derive `Command`, `Query` or `Event` on `{Self}`, for example \
            `#[derive(Command, Serialize, Deserialize)]` with \
            `#[command(name = \"order.create\", reply = Order, error = OrderError)]`"
)]
pub trait Message: Wire {
    /// The stable name, such as `order.create`.
    const NAME: &'static str;
    /// The schema version of the payload, from 1. Raise it when old payloads need an upcaster.
    const VERSION: u32 = 1;
    /// The format of the message, its reply and its error.
    type Format: Format;

    /// Validates the fields independently of any state, such as that a name is not empty.
    ///
    /// Called once per call, on the node that was called and before anything else. Invalid messages are not
    /// recorded. Rules that depend on state belong in the handler, which returns a rejection.
    fn check(&self, faults: &mut FieldFaults) {
        let _ = faults;
    }
}

/// A command or a query, which one handler answers.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a command or a query",
    note = "derive `Command` or `Query` on `{Self}`; an event is not answered, it is emitted or \
            published"
)]
pub trait Request: Message {
    /// [`CommandKind`] or [`QueryKind`].
    type Kind: Kind;
    /// The reply of the handler.
    type Reply: Wire;
    /// The rejection of the handler.
    type Error: DomainError;

    /// True if a retry with another `Password` may get the recorded reply. The option `public_reply` sets it.
    const HAS_PUBLIC_REPLY: bool = false;

    /// The fields and variants that earlier releases have stored in this command, and that it drops on purpose, as
    /// paths such as `lines.note`. The option `retired` sets it.
    const RETIRED: &'static [&'static str] = &[];

    /// The same for its reply. The option `retired_reply` sets it.
    const RETIRED_REPLY: &'static [&'static str] = &[];

    /// The same for its rejection. The option `retired_error` sets it.
    const RETIRED_ERROR: &'static [&'static str] = &[];

    /// The past schemas of the command, if they are known.
    #[doc(hidden)]
    const PAST_SCHEMAS: &'static [Schema] = &[];

    /// Those of its reply.
    #[doc(hidden)]
    const PAST_REPLIES: &'static [Schema] = &[];

    /// The Rust names of the fields with an attribute of serde or of the schema, which may hide them from both.
    #[doc(hidden)]
    const ANNOTATED_FIELDS: &'static [&'static str] = &[];

    /// The upcaster for a command that was stored with the version `schema`; none if that is not a past schema.
    fn past_command(schema: u32) -> Option<ReadPast<Self>> {
        let _ = schema;
        None
    }

    /// The upcaster for a reply that a saga recorded under the version `schema` of this command; none if the reply's
    /// schema has not changed since.
    fn past_reply(schema: u32) -> Option<ReadPast<Self::Reply>> {
        let _ = schema;
        None
    }
}

/// A request to change something. Its handler may take a [`Tx`](crate::Tx).
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a command",
    label = "`send` takes a command",
    note = "derive `Command` on `{Self}`, or `ask` it if it is a query"
)]
pub trait Command: Request<Kind = CommandKind> {}

/// A request to read something. Its handler never takes a [`Tx`](crate::Tx).
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not a query",
    label = "`ask` takes a query",
    note = "derive `Query` on `{Self}`, or `send` it if it is a command"
)]
pub trait Query: Request<Kind = QueryKind> {
    /// The read level, unless the caller chooses another one.
    const LEVEL: ReadLevel = ReadLevel::Linearizable;

    /// True if the query names its level, and so keeps it within a local read.
    #[doc(hidden)]
    const NAMES_LEVEL: bool = false;
}

/// How recent the state must be that a query reads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum ReadLevel {
    /// The current state of this node, which may lack acknowledged writes. It needs no quorum.
    Local,
    /// The state of this node, at least at the position that the caller has seen.
    Session,
    /// A state that includes everything that any node acknowledged before the query.
    #[default]
    Linearizable,
}

/// Distinguishes commands from queries at compile time.
pub trait Kind: Send + Sync + 'static {
    /// The name of the kind in logs, metrics and errors.
    const WORD: &'static str;
}

/// The [`Kind`] of commands.
#[derive(Debug)]
pub struct CommandKind;

/// The [`Kind`] of queries.
#[derive(Debug)]
pub struct QueryKind;

impl Kind for CommandKind {
    const WORD: &'static str = "command";
}

impl Kind for QueryKind {
    const WORD: &'static str = "query";
}

/// Something that has happened. An event is recorded in a stream or ephemeral.
#[diagnostic::on_unimplemented(
    message = "`{Self}` is not an event",
    note = "derive `Event` on `{Self}`, for example \
            `#[event(name = \"order.created\", stream = Order, key = order_id)]`"
)]
pub trait Event: Message {
    /// True for an event that is never recorded. `publish` delivers it to the subscribers of this node.
    const EPHEMERAL: bool;

    /// The names under which such events may be recorded: the current one, and those of past schemas.
    const NAMES: &'static [&'static str] = &[Self::NAME];

    /// The categories of the streams that may have such events: the current one, and then past ones. If it is empty,
    /// readers take each event of its name, also that of another aggregate.
    const CATEGORIES: &'static [&'static str] = &[];

    /// The fields and variants that earlier releases have stored in this event, and that it drops on purpose, as paths
    /// such as `lines.note`. The option `retired` sets it.
    const RETIRED: &'static [&'static str] = &[];

    /// Names that its fields may have, and that serde does not show beside a `flatten`.
    #[doc(hidden)]
    const UNLISTED: &'static [&'static str] = &[];

    /// Its past schemas, if they are known.
    #[doc(hidden)]
    const PAST_SCHEMAS: &'static [Schema] = &[];

    /// The names of its tags, if they are known.
    #[doc(hidden)]
    const TAG_NAMES: &'static [&'static str] = &[];

    /// The fields of each past schema.
    #[doc(hidden)]
    const PAST_FIELDS: &'static [&'static [&'static str]] = &[];

    /// Some if the aggregate of its stream has indexes.
    #[doc(hidden)]
    const INDEX_CHECK: Option<crate::IndexCheck> = None;

    /// The upcaster for events that were recorded as `name` with the version `schema`; none if that is not a past
    /// schema of this event.
    fn past(name: &str, schema: u32) -> Option<ReadPast<Self>> {
        let _ = (name, schema);
        None
    }

    /// The stream of the event; none if it is ephemeral.
    fn stream(&self) -> Option<StreamName>;

    /// The [`place_of`](Stream::place_of) the event in its stream.
    #[doc(hidden)]
    fn place_in_stream() -> Option<StreamPlace> {
        Some(StreamPlace::Any)
    }

    /// Adds the tags of the event, for conditions across streams.
    fn tags(&self, tags: &mut Vec<Tag>) {
        let _ = tags;
    }

    /// The name and the type of each field of its key; empty if they are not known.
    #[doc(hidden)]
    fn key_fields() -> Vec<(&'static str, crate::KeyType)> {
        Vec::new()
    }

    /// The name and the type of each of its tags. They are known if the fields of its key are.
    #[doc(hidden)]
    fn tag_fields() -> Vec<(&'static str, crate::KeyType)> {
        Vec::new()
    }
}

/// An event with a stream, which a handler can emit.
#[diagnostic::on_unimplemented(
    message = "`{Self}` has no stream, so it cannot be recorded",
    label = "an ephemeral event is neither emitted nor folded",
    note = "publish it, or give it `#[event(stream = …, key = …)]` to record it"
)]
pub trait StreamEvent: Event {
    /// The category of its stream, usually the aggregate that folds it.
    type Stream: Stream;
}
