use std::marker::PhantomData;
use std::sync::Arc;
use std::{fmt, slice};

use catga_calls::{CallTransport, check_application};
use catga_core::{Contract, ContractList, DeclaredContract, RequestVisitor};

use crate::applications::copies::copier::Copy;
use crate::applications::copies::cursor;
use crate::applications::copies::event_type::EventTypes;
use crate::calls::description::MessageDescription;
use crate::calls::{Link, ShardLink};
use crate::{EventSet, Shards, StartFault};

/// The commands, queries and events that this application uses of another one. They work wherever local ones do.
///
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

pub(crate) struct ImportOptions {
    /// Of the application, or of all shards together.
    name: String,
    /// One for each shard.
    transports: Vec<Arc<dyn CallTransport>>,
    pub(crate) shards: Option<Shards>,
    events: EventTypes,
    begins_now: bool,
    has_erasures: bool,
    /// The time as the program has written it.
    forget_after: Option<String>,
}

/// An import of a node.
pub(crate) struct CheckedImport {
    pub(crate) link: Arc<Link>,
    pub(crate) messages: Vec<MessageDescription>,
    /// None unless it has events or erasures.
    pub(crate) copy: Option<Arc<Copy>>,
}

impl Import {
    /// Imports from the application that is called `application` on `transport`.
    pub fn new(application: impl Into<String>, transport: impl CallTransport) -> Self {
        Self::of(application.into(), vec![Arc::new(transport)], None)
    }

    /// Imports from all `shards`. Each message goes to the shard of its key, and the events of all are copied.
    ///
    /// `transport` gets the number of each shard. On NATS it returns clones of one transport, and over HTTP one with the
    /// URLs of that shard.
    pub fn sharded<T: CallTransport>(shards: Shards, transport: impl FnMut(usize) -> T) -> Self {
        let transports = (0..shards.applications().len()).map(transport);
        let transports = transports.map(|it| Arc::new(it) as _).collect();
        Self::of(shards.name().to_owned(), transports, Some(shards))
    }

    fn of(name: String, transports: Vec<Arc<dyn CallTransport>>, shards: Option<Shards>) -> Self {
        let options = ImportOptions {
            name,
            transports,
            shards,
            events: EventTypes::default(),
            begins_now: false,
            has_erasures: false,
            forget_after: None,
        };
        Self { options, contract: PhantomData }
    }

    /// Imports the commands and queries of `C`. It may be a contract of this application's own, which lists any of the
    /// exported messages.
    pub fn contract<C: DeclaredContract>(self) -> Import<C> {
        Import { options: self.options, contract: PhantomData }
    }
}

impl<C> Import<C> {
    /// Copies the events of the tuple `E` into this application's journal, each once and in their order.
    pub fn events<E: EventSet>(mut self) -> Self {
        E::visit(&mut self.options.events);
        self
    }

    /// Begins the copy at its first read, and not at the first event. Sends and steps wait for that read.
    pub fn from_now(mut self) -> Self {
        self.options.begins_now = true;
        self
    }

    /// Forgets the copy of a stream at `time` after its end, such as `30d`. Otherwise it stays.
    pub fn ended(mut self, time: impl Into<String>) -> Self {
        self.options.forget_after = Some(time.into());
        self
    }

    /// Erases each person here whom the source erases. Both must have the same ids for people, and the export needs
    /// [`people`](crate::applications::Export::people).
    pub fn erase_with_source(mut self) -> Self {
        self.options.has_erasures = true;
        self
    }
}

impl ImportOptions {
    /// An import for each application, but for the `own` shard. Adds what is wrong with the options to `faults`.
    pub(crate) fn check(
        self,
        messages: &[MessageDescription],
        own: Option<usize>,
        faults: &mut Vec<StartFault>,
    ) -> Vec<CheckedImport> {
        let is_copied = self.is_copied();
        let Self { name, transports, shards, events, begins_now, has_erasures, forget_after } =
            self;
        let mut invalid = |why: String| faults.push(bad_import(&name, why));
        let applications = shards.as_ref().map_or(slice::from_ref(&name), Shards::applications);
        let numbers = || (0..applications.len()).filter(|it| Some(*it) != own);
        let names = messages.iter().map(|it| catga_calls::check_message(&it.name));
        names
            .chain(shards.iter().map(Shards::check))
            .chain([numbers().try_for_each(|it| check_application(&applications[it]))])
            .chain([numbers().try_for_each(|it| transports[it].check())])
            .filter_map(Result::err)
            .for_each(&mut invalid);
        if events.0.is_empty() && (forget_after.is_some() || (begins_now && !is_copied)) {
            invalid("`from_now` and `ended` apply to its events, and it has none".to_owned());
        }
        let forget_after = forget_after.and_then(|text| {
            let time = catga_config::parse_duration(&text);
            time.is_none()
                .then(|| invalid(format!("`ended` is {text:?}, and must be a time such as `30d`")));
            time
        });
        let import_of = |number: usize| {
            let application = applications[number].clone();
            let first_read = (begins_now && is_copied).then(|| cursor::stream_of(&application));
            let copied = events.0.iter().map(|it| it.names).collect();
            let mut link = Link::new(application, transports[number].clone(), copied, first_read);
            link.shard = shards.as_ref().map(|it| ShardLink {
                placement: it.placement.clone(),
                number,
                is_from_shard: own.is_some(),
                objects: false.into(),
            });
            let link = Arc::new(link);
            let copy = Copy::new(link.clone(), events.clone());
            let copy = Copy { begins_now, has_erasures, forget_after, ..copy };
            let copy = is_copied.then(|| Arc::new(copy));
            CheckedImport { link, messages: messages.to_vec(), copy }
        };
        numbers().map(import_of).collect()
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn is_copied(&self) -> bool {
        !self.events.0.is_empty() || self.has_erasures
    }
}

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
