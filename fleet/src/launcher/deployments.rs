//! Checks the guides for operators and the files in deploy against the launcher.

use std::collections::BTreeSet;
use std::time::Duration;

use catga::logging::FILTER;
use catga::{Environment, Limits};

use super::members::Members;
use super::options::VARIABLES;

const PAGE: &str = include_str!("../../../docs/operate/deploying.md");
const MANIFEST: &str = include_str!("../../../deploy/kubernetes.yaml");
const RESTORE: &str = include_str!("../../../deploy/disaster/restore.yaml");
const SAVE_SURVIVOR: &str = include_str!("../../../deploy/disaster/save-survivor.yaml");
const COMPOSE: &str = include_str!("../../../deploy/compose.yaml");
const DOCKERFILE: &str = include_str!("../../../deploy/Dockerfile");
const UNIT: &str = include_str!("../../../deploy/orders.service");

/// Returns the numbers that follow `name` in `file`.
fn numbers(file: &str, name: &str) -> BTreeSet<u64> {
    let after = file.match_indices(name).map(|(at, _)| &file[at + name.len()..]);
    let number = |text: &str| text.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok();
    after.filter_map(number).collect()
}

fn number(file: &str, name: &str) -> u64 {
    let numbers = numbers(file, name);
    assert_eq!(numbers.len(), 1, "{name} {numbers:?}");
    numbers.first().copied().unwrap_or_default()
}

/// Returns the value of a variable in the manifest: after `value:`, or in the lines after `>-`.
fn variable(name: &str) -> &'static str {
    let (_, rest) = MANIFEST.split_once(&format!("- name: {name}\n")).expect("it is set");
    let (_, value) = rest.split_once("value:").expect("it has a value");
    let (line, lines) = value.split_once('\n').expect("the file goes on");
    if line.trim() == ">-" { lines.split("- name:").next().unwrap_or_default() } else { line }
}

#[test]
fn grace_periods_are_long_enough_to_drain() {
    let stop = number(MANIFEST, "terminationGracePeriodSeconds: ");
    let others =
        [(UNIT, "TimeoutStopSec="), (PAGE, "--stop-timeout "), (COMPOSE, "stop_grace_period: ")];
    assert_eq!(others.map(|(file, name)| number(file, name)), [stop; 3]);
    let variables = Environment::from_iter([("DRAIN_WAIT", variable("DRAIN_WAIT"))]);
    let drain_wait = variables.duration("DRAIN_WAIT", "a time").expect("a time").expect("a value");
    // Requests and then subscribers may each take `drain_wait`; the rest takes a few seconds.
    let needed = drain_wait + 2 * Limits::default().drain_wait + Duration::from_secs(5);
    assert!(Duration::from_secs(stop) >= needed, "{stop} s, {needed:?}");
    let (_, probe) = MANIFEST.split_once("readinessProbe:").expect("a probe");
    let of_probe = |name| {
        let value = probe.split_once(name).and_then(|(_, rest)| rest.lines().next());
        value.and_then(|value| value.parse::<u64>().ok()).expect("a number")
    };
    let detected = of_probe("periodSeconds: ") * of_probe("failureThreshold: ");
    assert!(drain_wait > Duration::from_secs(detected), "{detected} s");
}

#[test]
fn documented_defaults_match_the_help() {
    for (page, help) in
        [("`HTTP_IDLE_TIMEOUT`, 75 s", "[75s]"), ("`DRAIN_WAIT`, 500 ms", "[500ms]")]
    {
        assert!(PAGE.contains(page) && VARIABLES.contains(help), "{page}");
    }
}

#[test]
fn each_pod_finds_itself_among_the_members() {
    let variables = Environment::from_iter([("CLUSTER_MEMBERS", variable("CLUSTER_MEMBERS"))]);
    let members =
        Members::parse(&variables.list("CLUSTER_MEMBERS").expect("a list")).expect("members");
    let pods = number(MANIFEST, "replicas: ") as usize;
    assert_eq!(members.all().len(), pods);
    for pod in 0..pods {
        let found = members.find(Some(&format!("orders-{pod}")), None).expect("a member");
        assert_eq!(found, members.all()[pod]);
    }
}

#[test]
fn the_pods_fit_the_standard_restricted_and_have_requests_and_trust_no_proxy() {
    let settings = MANIFEST.split_whitespace().collect::<Vec<_>>().join(" ");
    for needed in [
        "runAsNonRoot: true",
        "seccompProfile: type: RuntimeDefault",
        "allowPrivilegeEscalation: false",
        "capabilities: drop: [ALL]",
        "requests: cpu:",
    ] {
        assert!(settings.contains(needed), "{needed}");
    }
    assert!(!settings.contains("name: TRUSTED_PROXIES"));
    for forbidden in [" host", "privileged:", "add:", "sysctls:", "procMount:", "Unconfined"] {
        assert!(!settings.contains(forbidden), "{forbidden}");
    }
}

/// Returns the words of a manifest without its comments, with one blank between them.
fn words_of(manifest: &str) -> String {
    let lines = manifest.lines().filter(|line| !line.trim().starts_with('#'));
    lines.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ")
}

#[test]
fn the_jobs_for_a_disaster_run_as_the_nodes_do_and_on_their_directory() {
    let nodes = words_of(MANIFEST);
    let data_dir = variable("DATA_DIR").trim();
    let restore = format!("[restore, $(BACKUP_DIR), --into, {data_dir}, --name, orders-0]");
    let save = format!("[backup, --stopped, {data_dir}, --into, $(BACKUP_DIR)]");
    for (job, arguments) in [(words_of(RESTORE), restore), (words_of(SAVE_SURVIVOR), save)] {
        assert!(job.contains(&arguments), "{arguments}");
        assert!(!job.contains("app: orders"), "the services would send requests to the job");
        for (first, next) in [
            ("automountServiceAccountToken:", " topologySpreadConstraints:"),
            ("image:", " securityContext:"),
            ("allowPrivilegeEscalation:", " ports:"),
            ("envFrom:", " env:"),
            ("volumeMounts:", " volumeClaimTemplates:"),
        ] {
            let rest = &nodes[nodes.find(first).expect(first)..];
            let (shared, _) = rest.split_once(next).expect(next);
            assert!(job.contains(shared), "{shared}");
        }
    }
    assert!(RESTORE.contains("claimName: data-orders-0\n"));
}

#[test]
fn each_container_finds_itself_among_the_members() {
    let values = |name| COMPOSE.lines().filter_map(move |line| line.trim().strip_prefix(name));
    let addresses = values("CLUSTER_MEMBERS: ").flat_map(|list| list.split(',')).map(str::to_owned);
    let members = Members::parse(&addresses.collect::<Vec<_>>()).expect("members");
    let found = values("NODE_ID: ").map(|name| {
        assert!(
            COMPOSE.contains(&format!("\n  {name}:\n")),
            "its service gives {name} its host name"
        );
        members.find(Some(name), None).expect("a member")
    });
    assert_eq!(found.collect::<Vec<_>>(), members.all());
}

#[test]
fn the_image_has_the_compiler_of_the_workspace_and_the_user_of_the_pods() {
    assert!(DOCKERFILE.contains(concat!("FROM rust:", env!("CARGO_PKG_RUST_VERSION"), "-")));
    assert_eq!(number(DOCKERFILE, "USER "), number(MANIFEST, "runAsUser: "));
}

#[test]
fn help_has_all_variables_of_the_operating_guides() {
    // The last section has standard variables, such as `HTTPS_PROXY`, which are not the launcher's.
    let security = include_str!("../../../docs/operate/security.md");
    let (security, _) = security.split_once("## TLS and proxies of clients").expect("the section");
    let guides = [
        include_str!("../../../docs/operate/run.md"),
        include_str!("../../../docs/operate/members.md"),
        security,
        include_str!("../../../docs/operate/upgrade.md"),
        include_str!("../../../docs/operate/backup.md"),
        include_str!("../../../docs/operate/monitor.md"),
        include_str!("../../../docs/operate/troubleshoot.md"),
        PAGE,
    ]
    .concat();
    let words = guides.split(|char: char| !(char.is_ascii_uppercase() || char == '_'));
    let variables: Vec<_> = words.filter(|word| word.trim_matches('_').contains('_')).collect();
    assert!(variables.len() > 9, "{variables:?}");
    // `catga pgo` sets `CATGA_PROGRAM` for a script. No node reads it.
    for variable in variables.into_iter().filter(|it| *it != "CATGA_PROGRAM") {
        assert!(VARIABLES.contains(variable), "{variable}");
    }
}

#[test]
fn help_has_the_default_log_filter() {
    assert!(VARIABLES.contains(&format!("[{FILTER}]")));
}
