//! Adds imports and exports to a node, and checks them against its services.
//!
//! An import makes the messages of another application callable on this node: each message gets a handler that passes
//! the call on. An import may also copy events. An export lets other applications use messages and events of this one.

use std::any::TypeId;
use std::sync::Arc;

use catga_vocabulary::{DeclaredContract, Layer, Request, RequestVisitor};

use super::assembly::Assembly;
use super::shards::{add_sharded, check_export_to_shards};
use crate::applications::copies::event_type::EventTypes;
use crate::applications::{
    Callee, CheckedImport, ImportDispatch, ImportOptions, bad_import, is_command, start_tasks,
};
use crate::base::metrics::Metrics;
use crate::calls::Calls;
use crate::calls::description::MessageDescription;
use crate::{Export, StartFault};

/// Stands in for the service name of an imported message in `Assembly::handled_by`.
const AN_IMPORT: &str = "an import";

/// Visits the contract of one import, and gives each message a handler that calls the other application.
struct ImportedMessages<'a, E> {
    assembly: &'a mut Assembly,
    options: &'a ImportOptions,
    edge_layers: Arc<E>,
    /// The descriptions of the messages that have been added so far.
    descriptions: Vec<MessageDescription>,
}

impl<E: Layer> RequestVisitor for ImportedMessages<'_, E> {
    fn visit<M: Request>(&mut self) {
        let Self { assembly, options, edge_layers, descriptions } = self;
        let application = options.name();
        assembly.wiring.claim_name_of::<M>();
        if let Some(first) = assembly.handled_by.insert(TypeId::of::<M>(), AN_IMPORT) {
            let fault = StartFault::TwoHandlers { message: M::NAME, services: [first, AN_IMPORT] };
            assembly.wiring.faults.push(fault);
            return;
        }

        assembly.wiring.inventory.add_request::<M>("import", Some(application));
        descriptions.push(MessageDescription::of::<M>());
        assembly.applications.imported.insert(TypeId::of::<M>());
        // Add only commands to the catalog. Work items look up their handlers there, and no item runs a query.
        if const { is_command::<M>() } {
            assembly.catalog.add_imported::<M>(application.to_owned());
        }

        let application = application.to_owned();
        let edge_layers = edge_layers.clone();
        match &options.shards {
            Some(shards) => {
                let own_shard = None;
                add_sharded::<M, E>(assembly, shards, own_shard, edge_layers);
            }
            // The handler needs the link to the other application, which is created together with the scheduler. So
            // register it later, along with the sagas.
            None => assembly.sagas.push(Box::new(move |registry, scheduling, metrics| {
                let handler =
                    dispatch_to::<M, E>(&application, &edge_layers, &scheduling.calls, metrics);
                registry.insert::<M>(handler);
            })),
        }
    }
}

/// Returns the handler that passes each direct call of `M` through `edge_layers`, and then to the imported
/// `application`.
pub(super) fn dispatch_to<M: Request, E>(
    application: &str,
    edge_layers: &Arc<E>,
    calls: &Arc<Calls>,
    metrics: &Metrics,
) -> ImportDispatch<E> {
    let link = calls.links.get(application).expect("each import has a link").clone();
    ImportDispatch {
        callee: Callee { calls: calls.clone(), link },
        edge: edge_layers.clone(),
        metrics: is_command::<M>().then(|| metrics.handler(M::NAME)),
    }
}

impl Assembly {
    /// Adds the import of the contract `C`, with a handler for each of its messages.
    pub(super) fn add_imported<C: DeclaredContract, E: Layer>(
        &mut self,
        options: ImportOptions,
        edge_layers: Arc<E>,
    ) {
        let mut messages = ImportedMessages {
            assembly: self,
            options: &options,
            edge_layers,
            descriptions: Vec::new(),
        };
        C::visit(&mut messages);
        let descriptions = messages.descriptions;
        let own_shard = None;
        self.add_imports(options, &descriptions, own_shard);
    }

    /// Checks `options`, and adds an import for each application that they name: one application, or several shards.
    ///
    /// If this node belongs to one of those shards, `own_shard` is that shard's number, and that shard gets no import.
    pub(super) fn add_imports(
        &mut self,
        options: ImportOptions,
        messages: &[MessageDescription],
        own_shard: Option<usize>,
    ) {
        if let Some(shards) = &options.shards {
            let name = shards.name();
            let groups = &mut self.wiring.inventory.shards;
            let earlier_group = groups.insert(name.to_owned(), shards.applications().to_vec());
            if earlier_group.is_some() {
                let why =
                    "two imports have shards with this name; a shard imports its own by `shard`";
                self.wiring.faults.push(bad_import(name, why.to_owned()));
                return;
            }
        }

        for import in options.check(messages, own_shard, &mut self.wiring.faults) {
            self.add_import(import);
        }
    }

    /// Adds the import of one application.
    fn add_import(&mut self, import: CheckedImport) {
        let application = &import.link.application;
        let source = import.link.import();
        let earlier_imports = &self.applications.imports;
        if earlier_imports.iter().any(|earlier| earlier.link.application == *application) {
            let why = "it is imported twice; list all that this application uses in one import"
                .to_owned();
            self.wiring.faults.push(bad_import(application, why));
        }

        self.list_import_in_inventory(&import);

        if let Some(copy) = &import.copy {
            self.declare_events(&copy.events);
            // Several events may share a category, but all streams of a category must come from the same source.
            for category in copy.events.0.iter().map(|event| event.stored_category()) {
                match self.copied.source_of(&category) {
                    None => self.copied.categories.push((category, source.clone())),
                    Some(other) if other == source => {}
                    Some(other) => {
                        let why =
                            format!("the streams `{category}` are already copied from `{other}`");
                        self.wiring.faults.push(bad_import(application, why));
                    }
                }
            }
        }

        self.applications.imports.push(Arc::new(import));
        self.applications.start = Some(start_tasks);
    }

    /// Notes in the inventory which messages and events the application of `import` provides.
    fn list_import_in_inventory(&mut self, import: &CheckedImport) {
        let inventory = &mut self.wiring.inventory;
        let provided = inventory.imports.entry(import.link.application.clone()).or_default();

        // The list needs `'static` names. The import has only `String`s, so the names are taken from `requests`.
        let is_imported = |name: &&str| import.messages.iter().any(|message| message.name == *name);
        provided.extend(inventory.requests.keys().copied().filter(is_imported));

        let events = import.copy.iter().flat_map(|copy| &copy.events.0);
        provided.extend(events.map(|event| event.message.name));
    }

    /// Checks and adds the exports. Call this after all services and imports are added, since an export may offer only
    /// messages that a service handles, and only events that are not copies.
    pub(super) fn add_exports(&mut self, exports: Vec<Export>) {
        for (index, export) in exports.iter().enumerate() {
            let earlier_exports = &exports[..index];
            export.check(earlier_exports, &mut self.wiring.faults);
            self.check_exported_messages(export);
            self.list_export_in_inventory(export);
            self.declare_events(&export.events);
            self.check_exported_events(export);
        }

        check_export_to_shards(self, &exports);
        self.applications.set_exports(exports);
    }

    /// Reserves each exported message's name for its Rust type. Adds a fault for a message that has no handler, or is
    /// only imported.
    fn check_exported_messages(&mut self, export: &Export) {
        for message in export.messages.0.iter().map(|exported| exported.message) {
            self.wiring.claim_name(message);
            if self.handled_by.get(&message.id).is_none_or(|service| *service == AN_IMPORT) {
                let why = format!("no service of this node handles `{}`", message.name);
                self.wiring.faults.push(export.fault(why));
            }
        }
    }

    /// Notes in the inventory which messages and events each caller of `export` may use.
    fn list_export_in_inventory(&mut self, export: &Export) {
        for caller in export.callers.keys() {
            let names = self.wiring.inventory.exports.entry(caller.clone()).or_default();
            names.extend(export.messages.0.iter().map(|exported| exported.message.name));
            names.extend(export.events.0.iter().map(|event| event.message.name));
        }
    }

    /// Adds a fault for each exported event that this application only copies from another one.
    fn check_exported_events(&mut self, export: &Export) {
        for event in &export.events.0 {
            if let Some(source) = self.copied.source_of(&event.stored_category()) {
                let why = format!(
                    "`{}` is a copy from `{source}`, so import it from there",
                    event.message.name
                );
                self.wiring.faults.push(export.fault(why));
            }
        }
    }

    /// Adds imported or exported events to the event types of the node, and to its inventory.
    fn declare_events(&mut self, events: &EventTypes) {
        for event in &events.0 {
            self.wiring.claim_name(event.message);
            let declared = self.wiring.inventory.event(event.message.name);
            declared.version = Some(event.version);
            declared.category = Some(event.category);
            (event.declare)(&mut self.wiring.schemas, &mut self.wiring.declared);
        }
    }
}
