//! The command `doctor`.

use std::process::ExitCode;

use catga::backend::Backend;
use catga::errors::StartFault;
use catga::host::{MachineCheck, MachineNeeds, Severity};
use catga::tools::doctor;
use catga::{Catga, DataDir, WithConfig};
use catga_cli::{Output, print_checks};

use super::node::{NodeOptions, Storage};
use super::options::Task;
use super::runner::Runner;
use super::settings::Settings;
use super::{Application, Outcome};

/// Checks whether the nodes of `task` can run on this machine.
pub(super) async fn run(application: &Application, task: Task, output: Output) -> Outcome {
    let (mut checks, dir, settings) = match task {
        Task::RunNode(NodeOptions {
            storage: Storage::Cluster(member, data),
            settings,
            name,
            ..
        }) => {
            let cluster = member.cluster(application, data.dir(), &settings.config)?;
            (check_node(application, &settings, &name, cluster).await, data.path, settings)
        }
        // `check_node` applies `journal.in`. It connects to no server.
        Task::RunNode(NodeOptions {
            storage: Storage::Disk(data) | Storage::Servers(_, data),
            settings,
            name,
            ..
        }) => (check_node(application, &settings, &name, data.dir()).await, data.path, settings),
        Task::RunAll(Runner { dir, settings, .. })
            if settings.config.framework().journal.r#in.is_set() =>
        {
            (check_node(application, &settings, "node1", DataDir::new(&dir)).await, dir, settings)
        }
        // All nodes share this disk, and need no name resolution.
        Task::RunAll(Runner { dir, members, tls, settings }) => {
            let mut checks = doctor(&DataDir::new(&dir)).await;
            for mut member in members.all() {
                member.tls.clone_from(&tls);
                let data = DataDir::new(dir.join(&member.name));
                // DATA_DIR is the parent here, and must not replace the directory of the node.
                let cluster = member.cluster(application, data.clone(), &settings.config)?;
                let cluster = cluster.data_dir(data);
                let mut own = check_node(application, &settings, &member.name, cluster).await;
                own.retain(|check| check.severity == Severity::Error && !checks.contains(check));
                checks.extend(own);
            }
            (checks, dir, settings)
        }
        _ => return Err("a node without storage has no requirements to check".into()),
    };
    checks.extend(check_server(application, &settings));
    checks.extend(settings.check_backups(&dir).await);
    Ok(if print_checks(&checks, output)? { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

/// Checks the machine, and the options that the node `name` has after the settings are applied.
async fn check_node<B: Backend>(
    application: &Application,
    settings: &Settings,
    name: &str,
    backend: B,
) -> Vec<MachineCheck>
where
    for<'a> MachineNeeds: From<&'a B>,
{
    let machine = doctor(&backend).await.into_iter().filter(|check| check.about != "options");
    let builder = (application.services)(Catga::builder()).name(name).config(&settings.config);
    let faults = builder.backend(backend).option_faults().into_iter();
    // The launcher names the application after its cluster id when it starts the node.
    let faults = faults.filter(|fault| !matches!(fault, StartFault::Missing { option: "app", .. }));
    let error = |why: String| MachineCheck::new("options", Severity::Error, why);
    faults.map(|fault| error(fault.to_string())).chain(machine).collect()
}

/// Checks the routes, and the files for HTTPS.
pub(super) fn check_server(application: &Application, settings: &Settings) -> Vec<MachineCheck> {
    let faults = settings.routes(application).start_faults(settings.variables());
    let error = |why| MachineCheck::new("server", Severity::Error, why);
    let mut checks = Vec::from_iter(faults.into_iter().map(error));

    let ids = settings.routes(application).keys_without_tenant(settings.variables());
    if !ids.is_empty() {
        let why = format!(
            "these API keys have no tenant, and get 403 except at routes with `.any_tenant()`: {}",
            ids.join(", ")
        );
        checks.push(MachineCheck::new("server", Severity::Warning, why));
    }
    checks
}
