//! Adds imports and exports to a node, and checks them against its services.

use std::any::TypeId;
use std::sync::Arc;

use catga_core::{DeclaredContract, Layer, Request, RequestVisitor};

use super::Builder;
use super::assembly::Assembly;
use crate::applications::copies::event_type::EventTypes;
use crate::applications::{
    Callee, CheckedImport, ImportDispatch, ImportOptions, bad_import, is_command, start_tasks,
};
use crate::base::metrics::Metrics;
use crate::calls::Calls;
use crate::calls::description::MessageDescription;
use crate::{Backend, Export, Import, StartFault};

/// Stands for the service of an imported message.
const AN_IMPORT: &str = "an import";

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// Uses the messages and events of another application; see [`Import`]. The edge layers that were added before wrap
    /// its direct calls. The node starts even if that application is down.
    #[must_use]
    pub fn import<C: DeclaredContract>(mut self, import: Import<C>) -> Self {
        let edge = self.edge.clone();
        let options = import.options;
        self.options.unused_layers.use_edge();
        self.options.has_imports = true;
        self.steps.push(Box::new(move |assembly| {
            let mut messages =
                ImportedMessages { assembly, options: &options, edge, descriptions: Vec::new() };
            C::visit(&mut messages);
            let descriptions = messages.descriptions;
            assembly.add_imports(options, &descriptions, None);
        }));
        self
    }

    /// Lets other applications use messages and events of this one; see [`Export`].
    #[must_use]
    pub fn export(mut self, export: Export) -> Self {
        self.options.exports.push(export);
        self.steps.push(Box::new(|assembly| assembly.applications.start = Some(start_tasks)));
        self
    }
}

/// Registers the messages of one import.
struct ImportedMessages<'a, E> {
    assembly: &'a mut Assembly,
    options: &'a ImportOptions,
    edge: Arc<E>,
    descriptions: Vec<MessageDescription>,
}

impl<E: Layer> RequestVisitor for ImportedMessages<'_, E> {
    fn visit<M: Request>(&mut self) {
        let Self { assembly, options, edge, descriptions } = self;
        let application = options.name();
        assembly.wiring.name::<M>();
        if let Some(first) = assembly.handled.insert(TypeId::of::<M>(), AN_IMPORT) {
            let fault = StartFault::TwoHandlers { message: M::NAME, services: [first, AN_IMPORT] };
            return assembly.wiring.faults.push(fault);
        }
        assembly.wiring.inventory.add_request::<M>("import", Some(application));
        descriptions.push(MessageDescription::of::<M>());
        assembly.applications.imported.insert(TypeId::of::<M>());
        if const { is_command::<M>() } {
            assembly.catalog.add_imported::<M>(application.to_owned());
        }
        let application = application.to_owned();
        let edge = edge.clone();
        match &options.shards {
            Some(shards) => assembly.add_sharded::<M, E>(shards, None, edge),
            None => assembly.sagas.push(Box::new(move |registry, jobs, metrics| {
                registry.insert::<M>(dispatch_to::<M, E>(
                    &application,
                    &edge,
                    &jobs.calls,
                    metrics,
                ));
            })),
        }
    }
}

pub(super) fn dispatch_to<M: Request, E>(
    application: &str,
    edge: &Arc<E>,
    calls: &Arc<Calls>,
    metrics: &Metrics,
) -> ImportDispatch<E> {
    let link = calls.links.get(application).expect("each import has a link").clone();
    ImportDispatch {
        callee: Callee { calls: calls.clone(), link },
        edge: edge.clone(),
        metrics: is_command::<M>().then(|| metrics.handler(M::NAME)),
    }
}

impl Assembly {
    /// Imports from each application of `options`, but for the `own` shard.
    pub(super) fn add_imports(
        &mut self,
        options: ImportOptions,
        messages: &[MessageDescription],
        own: Option<usize>,
    ) {
        if let Some(shards) = &options.shards {
            let name = shards.name();
            let all = &mut self.wiring.inventory.shards;
            if all.insert(name.to_owned(), shards.applications().to_vec()).is_some() {
                let why =
                    "two imports have shards with this name; a shard imports its own by `shard`";
                return self.wiring.faults.push(bad_import(name, why.to_owned()));
            }
        }
        for import in options.check(messages, own, &mut self.wiring.faults) {
            self.add_import(import);
        }
    }

    fn add_import(&mut self, import: CheckedImport) {
        let application = &import.link.application;
        let source = import.link.import();
        if self.applications.imports.iter().any(|it| it.link.application == *application) {
            let why = "it is imported twice; list all that this application uses in one import"
                .to_owned();
            self.wiring.faults.push(bad_import(application, why));
        }
        let events = import.copy.iter().flat_map(|copy| &copy.events.0);
        let inventory = &mut self.wiring.inventory;
        let provided = inventory.imports.entry(application.clone()).or_default();
        let is_imported = |name: &&str| import.messages.iter().any(|it| it.name == *name);
        provided.extend(inventory.requests.keys().copied().filter(is_imported));
        provided.extend(events.map(|event| event.message.name));
        if let Some(copy) = &import.copy {
            self.declare(&copy.events);
            for category in copy.events.0.iter().map(|it| it.stored_category()) {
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

    /// Called once all services and imports are added.
    pub(super) fn add_exports(&mut self, exports: Vec<Export>) {
        for (index, export) in exports.iter().enumerate() {
            export.check(&exports[..index], &mut self.wiring.faults);
            for message in export.messages.0.iter().map(|it| it.message) {
                self.wiring.claim_name(message);
                if self.handled.get(&message.id).is_none_or(|service| *service == AN_IMPORT) {
                    let why = format!("no service of this node handles `{}`", message.name);
                    self.wiring.faults.push(export.fault(why));
                }
            }
            for caller in export.callers.keys() {
                let names = self.wiring.inventory.exports.entry(caller.clone()).or_default();
                names.extend(export.messages.0.iter().map(|it| it.message.name));
                names.extend(export.events.0.iter().map(|it| it.message.name));
            }
            self.declare(&export.events);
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
        self.check_export_to_shards(&exports);
        self.applications.set_exports(exports);
    }

    fn declare(&mut self, events: &EventTypes) {
        for event in &events.0 {
            self.wiring.claim_name(event.message);
            let declared = self.wiring.inventory.event(event.message.name);
            (declared.version, declared.category) = (Some(event.version), Some(event.category));
            (event.declare)(&mut self.wiring.schemas, &mut self.wiring.name_collisions);
        }
    }
}
