//! Adds an import of shards to a node, which may be one of them.

use std::any::TypeId;
use std::sync::Arc;

use catga_core::{DeclaredContract, Dispatch, Format, Identity, Layer, Request, RequestVisitor};

use super::Builder;
use super::applications::dispatch_to;
use super::assembly::Assembly;
use crate::applications::shards::identity::NEXT_ASKED;
use crate::applications::shards::people::ShardPeople;
use crate::applications::shards::{OwnShard, ShardDispatch, saga_search};
use crate::applications::{ImportOptions, is_command};
use crate::base::late::Late;
use crate::calls::description::MessageDescription;
use crate::{Backend, Export, Import, Shards, StartFault};

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// Makes this application the shard `number` of an [import of shards](Import::sharded). Its services handle the
    /// messages of its own keys, and the others go to their shards. An export must
    /// [offer](Export::trusted_shards) the same contract to those.
    ///
    /// The journal stays that shard for ever. Its first start waits until shard 0 has confirmed the list of shards, and
    /// fails after a minute.
    #[must_use]
    pub fn shard<C: DeclaredContract>(mut self, number: usize, import: Import<C>) -> Self {
        let options = import.options;
        // After all services, since it wraps their handlers.
        self.options.remote_steps.push(Box::new(move |assembly| {
            let own = match own_shard(assembly, &options, number) {
                Ok(own) => Arc::new(own),
                Err(why) => return assembly.wiring.faults.push(bad_shards(options.name(), why)),
            };
            let mut messages = OwnMessages { assembly, own: &own, descriptions: Vec::new() };
            C::visit(&mut messages);
            let descriptions = messages.descriptions;
            check_declared(assembly, &own.shards, &descriptions);
            assembly.add_imports(options, &descriptions, Some(number));
            assembly.wiring.inventory.shard = Some(own.shards.applications()[number].clone());
            assembly.applications.shard = Some(own.clone());
            assembly.shard = Some(own.clone());
            let shard = own.clone();
            assembly.sagas.push(Box::new(move |_, jobs, _| {
                let people = ShardPeople(shard, Late::of(&jobs.calls));
                jobs.scheduler.commands.people.shards.get_or_init(|| Box::new(people));
            }));
            assembly.copied.of_shard = Some(Box::new(move |stream| own.check_stream(stream)));
        }));
        self
    }
}

fn own_shard(
    assembly: &Assembly,
    options: &ImportOptions,
    number: usize,
) -> Result<OwnShard, String> {
    let shards = options.shards.clone().ok_or("`shard` takes an import from `Import::sharded`")?;
    shards.check()?;
    let last = shards.applications().len() - 1;
    if number > last {
        return Err(format!("they have the numbers 0 to {last}, and this one is to be {number}"));
    }
    if assembly.shard.is_some() {
        return Err("a node is only one shard, and `shard` is called twice".to_owned());
    }
    if options.is_copied() {
        return Err("a shard cannot copy from the others; let another application do that".into());
    }
    Ok(OwnShard { shards, number, search: saga_search::search })
}

/// Registers the contract on one of its shards.
struct OwnMessages<'a> {
    assembly: &'a mut Assembly,
    own: &'a OwnShard,
    descriptions: Vec<MessageDescription>,
}

impl RequestVisitor for OwnMessages<'_> {
    fn visit<M: Request>(&mut self) {
        let OwnShard { shards, number, .. } = self.own;
        self.descriptions.push(MessageDescription::of::<M>());
        // The edge layers run once, on the shard that has the key. Its export checks that there is a handler.
        self.assembly.add_sharded::<M, _>(shards, Some(*number), Arc::new(Identity));
    }
}

impl Assembly {
    /// Lets the key of `M` choose among the imports of `shards` and the handler of the `own` one.
    pub(super) fn add_sharded<M: Request, E: Layer>(
        &mut self,
        shards: &Shards,
        own: Option<usize>,
        edge: Arc<E>,
    ) {
        self.applications.sharded.push((M::NAME, shards.name().to_owned()));
        if const { is_command::<M>() } {
            if !shards.has_key(TypeId::of::<M>()) {
                let why = format!("the command `{}` has no key; add it with `.key(…)`", M::NAME);
                self.wiring.faults.push(bad_shards(shards.name(), why));
            }
            let shards = shards.clone();
            self.catalog.add_sharded::<M>(Box::new(move |payload| {
                let command = payload.and_then(|it| M::Format::decode_stored::<M>(it).ok());
                callee_of_job(&shards, command.and_then(|it| shards.owner_of(&it)), own)
            }));
        }
        let shards = shards.clone();
        self.sagas.push(Box::new(move |registry, jobs, metrics| {
            let handler_of = |(number, application): (_, &String)| -> Box<dyn Dispatch<M>> {
                match Some(number) == own {
                    true => registry.remove::<M>().expect("an exported message has a handler"),
                    false => {
                        Box::new(dispatch_to::<M, E>(application, &edge, &jobs.calls, metrics))
                    }
                }
            };
            let handlers = shards.applications().iter().enumerate().map(handler_of).collect();
            let incarnation = jobs.scheduler.journal().incarnation();
            let links = shards.applications().iter().filter_map(|it| jobs.calls.links.get(it).ok());
            let witnesses = links.take(own.map_or(0, |_| NEXT_ASKED)).cloned().collect();
            registry.insert::<M>(ShardDispatch { shards, handlers, witnesses, incarnation });
        }));
    }

    /// Checks that the other shards can call this one.
    pub(super) fn check_export_to_shards(&mut self, exports: &[Export]) {
        let Some(own) = &self.applications.shard else { return };
        let contract = || self.applications.sharded.iter().filter(|it| it.1 == own.shards.name());
        let is_for_shards = |export: &Export| {
            let has = |name| export.messages.0.iter().any(|it| it.message.name == name);
            own.others().all(|it| export.callers.get(it) == Some(&true))
                && contract().all(|(name, _)| has(*name))
        };
        if !exports.iter().any(is_for_shards) {
            let why = "no export offers their contract to them; add one with `.trusted_shards(…)`";
            self.wiring.faults.push(bad_shards(own.shards.name(), why.to_owned()));
        }
    }
}

/// The application that runs a job whose key belongs to `owner`; none for the `own` shard.
fn callee_of_job(shards: &Shards, owner: Option<usize>, own: Option<usize>) -> Option<String> {
    // Any other shard refuses a key without an owner, and that recorded answer ends the job.
    let number = owner.unwrap_or(usize::from(own == Some(0)));
    shards.applications().get(number).filter(|_| Some(number) != own).cloned()
}

/// Refuses what would run on whichever shard it reaches, or on all, unless the program has declared that.
fn check_declared(assembly: &mut Assembly, shards: &Shards, contract: &[MessageDescription]) {
    let inventory = &assembly.wiring.inventory;
    let faults = &mut assembly.wiring.faults;
    let is_declared = |name: &str| {
        name.starts_with("catga.")
            || shards.local.contains(&name)
            || contract.iter().any(|it| it.name == name)
    };
    for (name, request) in &inventory.requests {
        if request.handler != "import" && !is_declared(name) {
            let why = format!(
                "`{name}` would run on whichever shard it reaches; add it to the contract with a key, or declare it \
                 `.local::<…>()`"
            );
            faults.push(bad_shards(shards.name(), why));
        }
    }
    for (name, event) in &inventory.events {
        let acts = event.readers.iter().any(|(kind, _)| matches!(*kind, "subscriber" | "outbox"));
        if acts && inventory.imports.values().any(|it| it.contains(name)) && !is_declared(name) {
            let why = format!(
                "each shard would act on each copy of `{name}`; let another application do that, or declare it \
                 `.local::<…>()` and skip the keys of the other shards"
            );
            faults.push(bad_shards(shards.name(), why));
        }
    }
}

fn bad_shards(name: &str, why: String) -> StartFault {
    StartFault::BadOption { option: "shards", value: format!("{name:?}"), why }
}
