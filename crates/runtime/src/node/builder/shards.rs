//! Sets up the routing of messages to shards, and checks the configuration of a node that belongs to a shard.
//!
//! Shards are applications that run the same program, and the key of a message chooses among them. On a node that only
//! imports the shards, every message goes to another application. `Builder::shard` makes the node's own application
//! one of the shards. A message whose key belongs to that shard then goes to a local service.

use std::any::TypeId;
use std::sync::{Arc, OnceLock};

use catga_vocabulary::{
    DeclaredContract, Dispatch, Format, Identity, Layer, Request, RequestVisitor, StreamName,
};

use super::applications::dispatch_to;
use super::assembly::Assembly;
use crate::applications::shards::identity::NEXT_ASKED;
use crate::applications::shards::people::ShardPeople;
use crate::applications::shards::rule::Rule;
use crate::applications::shards::witnesses::Witnesses;
use crate::applications::shards::{OwnShard, ShardDispatch, saga_search};
use crate::applications::{ImportOptions, is_command};
use crate::base::late::Late;
use crate::calls::description::MessageDescription;
use crate::{Export, Shards, StartFault};

/// Makes the application the shard `number` of those that `options` imports, with the contract `C`.
pub(super) fn add_own_shard<C: DeclaredContract>(
    assembly: &mut Assembly,
    options: ImportOptions,
    number: usize,
) {
    let own = match check_own_shard(assembly, &options, number) {
        Ok(own) => Arc::new(own),
        Err(why) => {
            assembly.wiring.faults.push(bad_shards(options.name(), why));
            return;
        }
    };

    let mut messages = ShardMessages { assembly, own: &own, descriptions: Vec::new() };
    C::visit(&mut messages);
    let descriptions = messages.descriptions;
    check_local_work_is_declared(assembly, &own.shards, &descriptions);
    assembly.add_imports(options, &descriptions, Some(number));

    assembly.wiring.inventory.shard = Some(own.shards.applications()[number].clone());
    assembly.applications.shard = Some(own.clone());
    assembly.shard = Some(own.clone());

    // Let the node fetch a person's encryption key from another shard. That needs the links to the shards, so
    // it is set up later, once the scheduler and its links exist.
    let shard = own.clone();
    assembly.sagas.push(Box::new(move |_, scheduling, _| {
        let people = ShardPeople(shard, Late::of(&scheduling.calls));
        scheduling.scheduler.commands.people.shards.get_or_init(|| Box::new(people));
    }));

    apply_rule(assembly, &own);
}

/// Checks the arguments of `Builder::shard`. Returns the shard of this node, or says what is wrong.
fn check_own_shard(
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

    let rule = Arc::new(Rule::new(shards.clone(), number));
    Ok(OwnShard {
        shards,
        number,
        rule,
        search: saga_search::search,
        newly_checked: OnceLock::new(),
    })
}

/// Applies the [`Rule`] of the shard to all that the builder knows, and lets the running node apply it to the rest.
fn apply_rule(assembly: &mut Assembly, own: &OwnShard) {
    let rule = own.rule.clone();
    let wiring = &assembly.wiring;
    let mut admissions = Vec::new();

    for event in wiring.inventory.events.values().filter(|event| !event.is_ephemeral) {
        let Some(category) = event.category else { continue };
        // The streams of a copied event belong to its application, and each shard has copies of them.
        if assembly.copied.source_of(StreamName::new(category, "").category()).is_none() {
            admissions.push(rule.admit_category(category));
        }
    }
    admissions.extend(wiring.indexes.iter().map(|index| rule.admit_index(*index)));
    for indexer in &wiring.indexers.0 {
        admissions.extend(indexer.index_names().iter().map(|name| rule.admit_list(name)));
    }
    admissions
        .extend(wiring.projectors.iter().map(|projector| rule.admit_projection(projector.name())));
    admissions.extend(wiring.tables.iter().map(|table| rule.admit_table(table.definition.name)));
    assembly.singletons.retain(|singleton| {
        rule.runs_singleton(&singleton.name).unwrap_or_else(|refusal| {
            admissions.push(Err(refusal));
            true
        })
    });

    for refusal in admissions.into_iter().filter_map(Result::err) {
        let fault = bad_shards(own.shards.name(), refusal.message().to_owned());
        // Several events share one category.
        if !assembly.wiring.faults.contains(&fault) {
            assembly.wiring.faults.push(fault);
        }
    }

    assembly.copied.of_shard = Some(rule.clone());
    assembly.catalog.shard_rule = Some(rule);
}

/// Visits the contract of the shards on a node that belongs to one of them, and routes each message by its key.
struct ShardMessages<'a> {
    assembly: &'a mut Assembly,
    own: &'a OwnShard,
    /// The descriptions of the messages that have been visited so far.
    descriptions: Vec<MessageDescription>,
}

impl RequestVisitor for ShardMessages<'_> {
    fn visit<M: Request>(&mut self) {
        let OwnShard { shards, number, .. } = self.own;
        self.descriptions.push(MessageDescription::of::<M>());
        // Pass `Identity` as the edge layers of calls to other shards: the real ones run once, on the shard that owns
        // the key. There is no need to check that a service handles `M`, since `M` must be exported to the other
        // shards, and `add_exports` checks that.
        add_sharded::<M, _>(self.assembly, shards, Some(*number), Arc::new(Identity));
    }
}

/// Routes each `M` to the shard of its key, both for direct calls and for work items.
///
/// `own_shard` is the number of this node's shard, or `None` if the node only imports the shards. Messages for this
/// node's shard go to the local handler. All other shards are called through their imports, inside `edge_layers`.
pub(super) fn add_sharded<M: Request, E: Layer>(
    assembly: &mut Assembly,
    shards: &Shards,
    own_shard: Option<usize>,
    edge_layers: Arc<E>,
) {
    assembly.applications.sharded.push((M::NAME, shards.name().to_owned()));

    // Only a command needs a key, since a query can ask all shards. And only a command can be run by a work item.
    if const { is_command::<M>() } {
        if !shards.has_key(TypeId::of::<M>()) {
            let why = format!("the command `{}` has no key; add it with `.key(…)`", M::NAME);
            assembly.wiring.faults.push(bad_shards(shards.name(), why));
        }
        // A work item has only the stored payload of its command, so the payload is decoded to find the key.
        let shards = shards.clone();
        assembly.catalog.add_sharded::<M>(Box::new(move |payload| {
            let command = payload.and_then(|bytes| M::Format::decode_stored::<M>(bytes).ok());
            let owner = command.and_then(|command| shards.owner_of(&command));
            callee_of_work(&shards, owner, own_shard)
        }));
    }

    // Direct calls get a dispatch with one handler for each shard. It replaces the handler of this node, if any.
    let shards = shards.clone();
    assembly.sagas.push(Box::new(move |registry, scheduling, metrics| {
        let applications = shards.applications();
        let handlers = applications
            .iter()
            .enumerate()
            .map(|(number, application)| -> Box<dyn Dispatch<M>> {
                if Some(number) == own_shard {
                    registry.remove::<M>().expect("an exported message has a handler")
                } else {
                    Box::new(dispatch_to::<M, E>(
                        application,
                        &edge_layers,
                        &scheduling.calls,
                        metrics,
                    ))
                }
            })
            .collect();
        let incarnation = scheduling.scheduler.journal().incarnation();

        // Take the first `NEXT_ASKED` other shards as witnesses. A witness remembers which journal this shard had
        // when the witness called it. If that differs from the current journal, this shard refuses calls. A shard
        // has no link to itself, so the `filter_map` leaves it out.
        let witness_count = if own_shard.is_some() { NEXT_ASKED } else { 0 };
        let links = applications.iter().filter_map(|name| scheduling.calls.links.get(name).ok());
        let links = links.take(witness_count).cloned().collect();
        let witnesses = Witnesses { links, host: scheduling.calls.node.host.clone() };

        registry.insert::<M>(ShardDispatch { shards, handlers, witnesses, incarnation });
    }));
}

/// Checks that the other shards can call this one: a single export must trust all of them, and must offer every
/// message of their contract. Does nothing if this application is not a shard.
pub(super) fn check_export_to_shards(assembly: &mut Assembly, exports: &[Export]) {
    let Some(own) = &assembly.applications.shard else { return };

    let trusts_other_shards = |export: &Export| {
        own.others().all(|shard| export.callers.get(shard).is_some_and(|is_trusted| *is_trusted))
    };
    let offers_contract = |export: &Export| {
        let offers = |name| export.messages.0.iter().any(|offered| offered.message.name == name);
        let sharded = &assembly.applications.sharded;
        let mut contract = sharded.iter().filter(|(_, group)| group == own.shards.name());
        contract.all(|(name, _)| offers(*name))
    };

    if !exports.iter().any(|export| trusts_other_shards(export) && offers_contract(export)) {
        let why = "no export offers their contract to them; add one with `.trusted_shards(…)`";
        assembly.wiring.faults.push(bad_shards(own.shards.name(), why.to_owned()));
    }
}

/// The application that runs a work item whose key belongs to the shard `owner`; `None` if the item runs on this node's
/// shard.
fn callee_of_work(
    shards: &Shards,
    owner: Option<usize>,
    own_shard: Option<usize>,
) -> Option<String> {
    // If no shard owns the key, send the work item to the first shard other than this one. That shard refuses the key
    // and records its answer, which ends the item.
    let first_other_shard = if own_shard == Some(0) { 1 } else { 0 };
    let number = owner.unwrap_or(first_other_shard);
    if Some(number) == own_shard {
        return None;
    }
    shards.applications().get(number).cloned()
}

/// Adds a fault for work that is not routed to a single shard by a key, unless the program has declared that work as
/// `local`.
///
/// There are two kinds of such work. A message outside the contract runs on whichever shard it reaches. And a
/// subscriber or an outbox of a copied event runs on every shard, since each shard has a copy of the event.
fn check_local_work_is_declared(
    assembly: &mut Assembly,
    shards: &Shards,
    contract: &[MessageDescription],
) {
    let inventory = &assembly.wiring.inventory;
    let faults = &mut assembly.wiring.faults;
    // A name that begins with `catga.` belongs to the framework, and needs no declaration.
    let is_declared = |name: &str| {
        name.starts_with("catga.")
            || shards.local.contains(&name)
            || contract.iter().any(|message| message.name == name)
    };

    for (name, request) in &inventory.requests {
        if request.handler != "import" && !is_declared(name) {
            let why = format!(
                "`{name}` would run on whichever shard it reaches; add it to the contract with a key, or declare it \
                 `.local::<…>()` if each shard is to run its own, also from a schedule or an inbox"
            );
            faults.push(bad_shards(shards.name(), why));
        }
    }

    for (name, event) in &inventory.events {
        let is_acted_on =
            event.readers.iter().any(|(kind, _)| matches!(*kind, "subscriber" | "outbox"));
        let is_imported = inventory.imports.values().any(|provided| provided.contains(name));
        if is_acted_on && is_imported && !is_declared(name) {
            let why = format!(
                "each shard would act on each copy of `{name}`; let another application do that, or declare it \
                 `.local::<…>()` and skip the keys of the other shards"
            );
            faults.push(bad_shards(shards.name(), why));
        }
    }
}

/// The fault for a wrong configuration of the group of shards called `name`.
fn bad_shards(name: &str, why: String) -> StartFault {
    StartFault::BadOption { option: "shards", value: format!("{name:?}"), why }
}
