//! Chooses the shard of this process, and gives it its own names, directories and ports.

use std::error::Error;
use std::ffi::OsString;
use std::path::Path;

use catga::config::{AnySetting, Origin, Settings};
use catga::{Routes, VariableError};

use super::calls::ShardCalls;
use super::runner::LocalShards;
use super::section::{Section, ShardOptions};
use super::{Shard, Sharding};
use crate::launcher::options::{Options, Task, is_of_node};
use crate::launcher::{Application, Outcome, settings};

const NEEDS_SHARD: &str = "name its shard by --shard or `shards.own` (SHARDS__OWN)";

pub(super) async fn run(
    sharding: Sharding,
    flags: ShardOptions,
    mut options: Options,
    mut application: Application,
) -> Outcome {
    let loader = application.loader.clone().without_sections().section::<Section>("shards");
    let config =
        settings::load(&application, &loader, application.variables(options.with_parent)).config?;
    application.loader = application.loader.section::<Section>("shards");
    let mut section = config.section::<Section>("shards")?;
    let given = config.framework();
    let count = flags.shards.or(section.count);
    let own = flags.shard.or(section.own);
    let shards = (sharding.shards)(count.unwrap_or(1));
    application.shards = Some(shards.clone());
    match (own, options.command()) {
        (None, Some(command)) if command.needs_shard() => {
            return Err(format!("this command is for one journal: {NEEDS_SHARD}").into());
        }
        (None, Some(_)) => return application.perform(options.task(&application)?).await,
        _ => {}
    }
    let names = shards.applications().to_vec();
    // The parent of all shards checks the settings as shard 0 will.
    let shard = choose(&names, count, own.unwrap_or(0))?;
    let parent = given.node.data_dir.get()?.unwrap_or_else(|| application.default_dir.clone());
    let layout = options.layout_mut();
    let dir = parent.join(&shard.name);
    let local = LocalShards { names, parent, first_port: layout.port, nodes: layout.count() };
    // A certificate names its cluster.
    layout.tls.iter_mut().for_each(|dir| dir.push(&shard.name));

    let is_deployed = [&*given.http.bind, &*given.cluster.members, &*given.cluster.address];
    let is_deployed =
        is_deployed.iter().any(|setting| setting.is_set()) || !section.urls.is_empty();
    if own.is_none() && (is_deployed || given.node.name.is_set() || given.http.port.is_set()) {
        return Err(format!("the settings have a node's name or addresses: {NEEDS_SHARD}").into());
    }
    if !is_deployed {
        section.urls = local.urls(given.http.tls_cert.is_set())?;
        layout.port = local.first_port_of(shard.number);
    }
    let generated = (own.is_none() && section.secret.is_none()).then(new_secret).transpose()?;
    section.secret = section.secret.or(generated.as_deref().map(Into::into));
    application.cluster_id = shard.name.clone().leak();
    application.default_dir.push(&shard.name);
    // The shard with the name of all is the application that the program was before.
    if shard.name != shards.name() {
        separate(&mut application, given, &shard.name)?;
        if options.command().is_none() {
            make_backup_folder(given, &shard.name)?;
        }
    }
    let has_journal = given.node.data_dir.is_set() && is_of_node(&local.parent);
    if own == Some(0) && options.command().is_none() && !has_journal {
        local.check_parent()?;
    }

    let calls = if options.command().is_some() {
        application.overrides.extend(dir.is_dir().then(|| replace(&given.node.data_dir, &dir)));
        Ok(ShardCalls::unconnected(shard, &local.names))
    } else if section.nats.is_empty() {
        ShardCalls::over_http(shard, &local.names, &section)
    } else {
        ShardCalls::over_nats(shard, &local.names, &section)
    };
    let calls = calls.map_err(|why| format!("the section `shards` is invalid: {why}"))?;
    application.after_setup = Some(Box::new(move |builder, routes| {
        let builder = (sharding.connect)(&shards, &calls, (sharding.each)(&calls.own, builder));
        (builder, calls.access.clone().into_iter().fold(routes, Routes::shards))
    }));
    let settings = match options.task(&application)? {
        Task::RunNode(node) if own.is_none() => node.settings,
        Task::RunAll(runner) if !is_deployed => runner.settings,
        Task::RunAll(_) => return Err("set NODE_ID to the node that this process runs".into()),
        // It would begin an empty journal.
        Task::RunNode(_) if given.node.data_dir.is_set() && dir.is_dir() => {
            return Err(
                format!("set DATA_DIR to one of the directories in {}", dir.display()).into()
            );
        }
        task => return application.perform(task).await,
    };
    local.run(&application, &settings, own, generated).await
}

fn choose(names: &[String], count: Option<usize>, number: usize) -> Result<Shard, String> {
    let why = match (count.filter(|count| *count != names.len()), names.get(number)) {
        (None, Some(name)) => return Ok(Shard { number, name: name.clone(), nats: None }),
        (None, None) => format!("there is no shard {number} among {}, counted from 0", names.len()),
        (Some(count), _) => format!("this program cannot run as {count} shards"),
    };
    Err(format!("{why}: check --shards or `shards.count` (SHARDS__COUNT)"))
}

/// Lets all shards have the same settings, and yet share no journal and no backup.
fn separate(it: &mut Application, given: &Settings, name: &str) -> Result<(), VariableError> {
    it.overrides.extend(given.app.get()?.map(|app| replace(&given.app, format!("{app}-{name}"))));
    for setting in [&given.backup.dir, &given.storage.archive] {
        it.overrides.extend(setting.get()?.map(|dir| replace(setting, dir.join(name))));
    }
    Ok(())
}

/// Creates the folder of the shard `name` if BACKUP_DIR exists. A first start waits for a missing directory, whose
/// volume may not be mounted.
fn make_backup_folder(given: &Settings, name: &str) -> Result<(), VariableError> {
    if let Some(dir) = given.backup.dir.get()?.filter(|dir| dir.is_dir()) {
        // After a failure, the node reports the missing folder.
        let _ = catga::host::Disk::create_private_dir(&dir.join(name));
    }
    Ok(())
}

/// The variable that overrides `setting`. A second spelling of its name would be a conflict.
fn replace(setting: &AnySetting, value: impl AsRef<Path>) -> (String, OsString) {
    let name = match setting.origin() {
        Some(Origin::Variable(name)) => name,
        _ => setting.variable(),
    };
    (name.to_owned(), value.as_ref().into())
}

fn new_secret() -> Result<String, Box<dyn Error>> {
    let word = || getrandom::u64().map_err(|error| format!("cannot create a secret: {error}"));
    Ok(format!("{:016x}{:016x}", word()?, word()?))
}
