//! Defines [`Import`], by which a program declares what it uses of another application, and checks that declaration.
//!
//! When the node starts, each `Import` becomes one [`CheckedImport`]. An import of a group of shards becomes one for
//! each shard.

use std::marker::PhantomData;
use std::sync::Arc;
use std::time::Duration;
use std::{fmt, slice};

use catga_calls::{CallTransport, check_application, check_message};
use catga_vocabulary::{Contract, ContractList, DeclaredContract, RequestVisitor};

use crate::applications::copies::copier::Copier;
use crate::applications::copies::cursor;
use crate::applications::copies::event_type::EventTypes;
use crate::calls::description::MessageDescription;
use crate::calls::{Link, ShardLink};
use crate::{EventSet, Shards, StartFault};

/// The commands, queries and events of another application that this application uses. They work wherever local ones
/// do. An import has one contract.
///
/// # Direct calls
/// A command or a query that the program sends itself is repeated until its deadline. It passes the edge layers that
/// were added to the builder before the import.
///
/// - The idempotency key of a command belongs to its principal, its tenant and the calling application. It has no
///   effect if the handler takes neither a `Tx` nor a `Saga`.
/// - The outcome of a failed command is `not-executed` only if each attempt has proved that.
/// - A call of a saga ends with `saga-running` after 5 minutes, or if the callee shuts down. Repeat it with its key.
/// - A query with a position of the caller's journal is linearizable.
/// - A query is repeated when its node is lost, and shortly before its deadline. If the transport cannot notice a loss,
///   it is repeated after 2 s. Behind one load balancer a frozen node looks like a slow query, so prefer the URLs of
///   the nodes.
/// - A query waits for a callee that restarts. Once the callee is known to be down for 5 s, new queries fail within
///   half a second.
/// - A delivery, a job or a step without a `Tx` is postponed if its call finds the callee down.
/// - A handler with neither a `Tx` nor a `Saga` is not repeated once a request may have reached it.
/// - A query sees each command and step whose answer the calling node has received.
///
/// # Jobs and saga steps
/// All attempts at a job or a step go to the same application.
///
/// - While the callee's saga or a slow handler runs, the job or step waits a tenth of its age between attempts, up to
///   10 minutes. Its answer may be that late. These attempts do not count towards `limits.retry_period`.
/// - Before the callee repeats a handler without a `Tx`, it asks its other nodes whether they still run it. A node that
///   is unreachable or silent for 2 s counts as lost.
/// - An attempt that has begun records its failure. So a callee that still responds, but whose handlers hang, costs
///   about one commit for each worker in 10 s.
/// - Each callee has its own workers. Jobs wait in memory while it has no free worker or gives no response, and go on
///   within about 5 s of its return. Meanwhile they are `running`, so `sends discard` needs `--force`. `catga_held`
///   counts them.
/// - If the callee's handler is a saga, a step waits for its end, and a withdrawal cancels it. A job is done once that
///   saga has begun.
/// - If the handler takes neither a `Tx` nor a `Saga`, attempts may overlap each other or the compensation. Such a step
///   is compensated even if it has failed.
/// - A job expires after 7 days, unless the callee still knows its key. The clocks of the callee's nodes must agree
///   within 20 hours.
/// - `tx.unsend` does not stop an attempt that is under way.
///
/// # Withdrawals
/// A saga withdraws a step that times out, is dropped or is cancelled. Until the callee has answered:
///
/// | the step | the saga |
/// |---|---|
/// | has a compensation | goes on, but all its compensations wait |
/// | has none | waits, and gets the reply if the step has run |
/// | is `.detached()` | goes on, and compensates the step after the others |
///
/// A callee that does not export the command any more refuses the withdrawal, so export it or use `sagas settle`.
/// `sagas replace` first withdraws the compensation that it replaces, and `sagas skip` withdraws nothing.
///
/// # The events of a called saga
/// A saga gets the events since its cause, even if that is in another application. If the node cannot tell whether an
/// earlier event is meant for the saga, the saga pauses, unless its wait has `.may_miss_events()`. That happens:
///
/// - in the last second before the cause, since clocks differ;
/// - after a saga that was withdrawn, or had children or several runs;
/// - in repeated work, for the steps of a child and for the sagas that a repeated command sends;
/// - for the events before a job was postponed;
/// - when a chain of jobs and copies reaches a subscriber or a command for the second time.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// use catga::applications::{Import, MemoryCalls};
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "payment.charge")]
/// # struct Charge { cents: u64 }
///
/// contract! { pub PaymentsApi: Charge }
///
/// let payments = Import::new("payments", MemoryCalls::new().of("orders")).contract::<PaymentsApi>();
/// let builder = Catga::builder().import(payments);
/// ```
#[must_use = "an import has an effect once it is passed to `Builder::import`"]
pub struct Import<C = NoMessages> {
    pub(crate) options: ImportOptions,
    contract: PhantomData<fn(C)>,
}

/// The contract of an [`Import`] that has only events.
#[derive(Clone, Copy, Debug)]
pub struct NoMessages;

/// The part of an [`Import`] that does not depend on the type of its contract.
pub(crate) struct ImportOptions {
    /// The name of the application, or of the group of shards.
    name: String,
    /// The transport to the application. For a group of shards, one transport per shard, indexed by shard number.
    transports: Vec<Arc<dyn CallTransport>>,
    pub(crate) shards: Option<Shards>,
    events: EventTypes,
    /// The types of [`Import::events_from_now`], which are also among `events`.
    events_from_now: EventTypes,
    /// The types of [`Import::recorded_by_both`].
    recorded_by_both: EventTypes,
    /// Set by [`Import::from_now`].
    begins_now: bool,
    /// Set by [`Import::erase_with_source`].
    has_erasures: bool,
    /// The argument of [`Import::ended`], such as `30d`. It is parsed when the node starts.
    forget_after: Option<String>,
}

/// The import of one application on a running node.
pub(crate) struct CheckedImport {
    pub(crate) link: Arc<Link>,
    /// The imported commands and queries.
    pub(crate) messages: Vec<MessageDescription>,
    /// `None` unless the import has events or erasures to copy.
    pub(crate) copy: Option<Arc<Copier>>,
}

impl Import {
    /// Imports from the application that is called `application` on `transport`.
    pub fn new(application: impl Into<String>, transport: impl CallTransport) -> Self {
        Self::of(application.into(), vec![Arc::new(transport)], None)
    }

    /// Imports from all `shards`. Each message goes to the shard of its key, and the events of all shards are copied.
    ///
    /// `transport` is called with the number of each shard, and returns the transport to that shard. On NATS, return
    /// clones of one transport. Over HTTP, return a transport with the URLs of that shard.
    ///
    /// There is no order between the events of two shards, and their streams of the same name become one. A shard
    /// refuses a key that is not its own with `wrong-shard`, and a caller with a stale list of shards reports
    /// `import-mismatch`.
    pub fn sharded<T: CallTransport>(shards: Shards, transport: impl FnMut(usize) -> T) -> Self {
        let transports = (0..shards.applications().len()).map(transport);
        let transports = transports.map(|transport| Arc::new(transport) as _).collect();
        Self::of(shards.name().to_owned(), transports, Some(shards))
    }

    fn of(name: String, transports: Vec<Arc<dyn CallTransport>>, shards: Option<Shards>) -> Self {
        let options = ImportOptions {
            name,
            transports,
            shards,
            events: EventTypes::default(),
            events_from_now: EventTypes::default(),
            recorded_by_both: EventTypes::default(),
            begins_now: false,
            has_erasures: false,
            forget_after: None,
        };
        Self { options, contract: PhantomData }
    }

    /// Imports the commands and queries of `C`. `C` need not be the exported contract: this application may declare its
    /// own contract, which lists any of the exported messages.
    pub fn contract<C: DeclaredContract>(self) -> Import<C> {
        Import { options: self.options, contract: PhantomData }
    }
}

impl<C> Import<C> {
    /// Copies the events of the tuple `E` into this application's journal, each once and in their order.
    ///
    /// Each transaction of the source becomes one transaction here, with the same streams, payloads, time, caller and
    /// trace. Positions and versions are local, and there is no order between two sources. The end of a stream is
    /// always copied, so `saga.next` gets `stream-ended`.
    ///
    /// A copy cannot be exported, so two applications may import each other.
    ///
    /// A copy may arrive before or after the reply to its command. Once imported, a type is always copied, so its
    /// source must go on exporting it. The copy stops before an event that this release cannot read whole. List a field
    /// that you do not need in `#[event(retired = […])]`.
    pub fn events<E: EventSet>(mut self) -> Self {
        E::visit(&mut self.options.events);
        self
    }

    /// As [`events`](Self::events), for types that a later release adds to the import, and whose earlier events the
    /// program does not need. The copy never goes back, so without this a node refuses to start if the source has
    /// recorded such events already.
    pub fn events_from_now<E: EventSet>(mut self) -> Self {
        E::visit(&mut self.options.events_from_now);
        self.events::<E>()
    }

    /// Declares that, after the move of a module, both applications record the events of the tuple `E`, and each reads
    /// only its own. Without this, calls wait while one side reads such an event and only the other has recorded it,
    /// and the hand-over may be refused. Declare it in the application that the module has left.
    pub fn recorded_by_both<E: EventSet>(mut self) -> Self {
        E::visit(&mut self.options.recorded_by_both);
        self
    }

    /// Copies only the events that are recorded after this application first asks for events. Jobs and saga steps to
    /// the imported application wait until that first request is done, so that the events that they cause there are not
    /// missed.
    ///
    /// The copy keeps that starting point, even if you restore this application to before its first request.
    pub fn from_now(mut self) -> Self {
        self.options.begins_now = true;
        self
    }

    /// Forgets (deletes) the copied events of a stream once `time`, such as `30d`, has passed since the stream ended.
    /// By default, they are kept.
    pub fn ended(mut self, time: impl Into<String>) -> Self {
        self.options.forget_after = Some(time.into());
        self
    }

    /// Whenever the imported application erases a person, erases that person in this application too. Both applications
    /// must use the same ids for people, and the export needs [`people`](crate::applications::Export::people).
    pub fn erase_with_source(mut self) -> Self {
        self.options.has_erasures = true;
        self
    }
}

impl ImportOptions {
    /// Adds each mistake in the options to `faults`, and returns one import for each application.
    ///
    /// If this node belongs to one of the imported shards, `own_shard` is its number, and that shard gets no import.
    pub(crate) fn check(
        self,
        messages: &[MessageDescription],
        own_shard: Option<usize>,
        faults: &mut Vec<StartFault>,
    ) -> Vec<CheckedImport> {
        let is_copied = self.is_copied();
        let Self {
            name,
            transports,
            shards,
            events,
            events_from_now,
            recorded_by_both,
            begins_now,
            has_erasures,
            forget_after,
        } = self;
        let mut invalid = |why: String| faults.push(bad_import(&name, why));
        let applications = shards.as_ref().map_or(slice::from_ref(&name), Shards::applications);
        let callees = || (0..applications.len()).filter(|number| Some(*number) != own_shard);

        // There may be many shards, so report only the first bad name and the first bad transport among them.
        let message_checks = messages.iter().map(|message| check_message(&message.name));
        let other_checks = [
            shards.as_ref().map_or(Ok(()), Shards::check),
            callees().try_for_each(|number| check_application(&applications[number])),
            callees().try_for_each(|number| transports[number].check()),
        ];
        for why in message_checks.chain(other_checks).filter_map(Result::err) {
            invalid(why);
        }

        // `ended` needs events to copy. `from_now` needs either events or erasures.
        if events.0.is_empty() && (forget_after.is_some() || (begins_now && !is_copied)) {
            invalid("`from_now` and `ended` apply to its events, and it has none".to_owned());
        }
        let forget_after = forget_after.and_then(|text| parse_ended(&text).map_err(invalid).ok());

        let import_of = |number: usize| {
            let application = applications[number].clone();
            let first_read = (begins_now && is_copied).then(|| cursor::stream_of(&application));
            let copied = events.names();
            let mut link = Link::new(application, transports[number].clone(), copied, first_read);
            link.recorded_by_both = recorded_by_both.names();
            link.shard = shards.as_ref().map(|shards| ShardLink {
                placement: shards.placement.clone(),
                number,
                is_from_shard: own_shard.is_some(),
                has_objection: false.into(),
                is_awaited: false.into(),
            });
            let link = Arc::new(link);

            let copy = is_copied.then(|| {
                let defaults = Copier::new(link.clone(), events.clone());
                let events_from_now = events_from_now.clone();
                Arc::new(Copier {
                    events_from_now,
                    begins_now,
                    has_erasures,
                    forget_after,
                    ..defaults
                })
            });
            CheckedImport { link, messages: messages.to_vec(), copy }
        };
        callees().map(import_of).collect()
    }

    /// The name of the application, or of the group of shards.
    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// True if the import copies events or erasures.
    pub(crate) fn is_copied(&self) -> bool {
        !self.events.0.is_empty() || self.has_erasures
    }
}

fn parse_ended(text: &str) -> Result<Duration, String> {
    catga_config::parse_duration(text)
        .ok_or_else(|| format!("`ended` is {text:?}, and must be a time such as `30d`"))
}

/// The fault that fails the start because the import of `application` is wrong.
pub(crate) fn bad_import(application: &str, why: String) -> StartFault {
    StartFault::BadOption { option: "import", value: format!("{application:?}"), why }
}

#[diagnostic::do_not_recommend]
impl Contract for NoMessages {
    const NAME: &'static str = "NoMessages";

    fn messages(_list: &mut ContractList) {}
}

#[diagnostic::do_not_recommend]
impl DeclaredContract for NoMessages {
    fn visit(_visitor: &mut impl RequestVisitor) {}
}

impl<C> fmt::Debug for Import<C> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Import").field(&self.options.name).field(&self.options.transports).finish()
    }
}
