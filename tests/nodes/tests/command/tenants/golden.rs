//! Opens stored keys, sagas, jobs, people and claims of the tenant `north`. It finds them, and nobody else does.
//!
//! A release that stored no tenant in names has written `tests/golden/tenants-before-owners`. It did as [`write`]
//! does, but assigned nothing, and paid invoice 1 once without a tenant. `GOLDEN_TENANT_NAMES=DIR` writes a directory
//! like `tests/golden/tenant-names`.

use std::fs;
use std::path::{Path, PathBuf};

use catga::SendState;
use catga_tests::{load_disk, save_disk};

use super::*;

/// The seconds of the sagas that still run.
const RUNNING: u64 = 600;

/// The commands and the ended sagas under the key `k`, in this order in `answers.txt`.
async fn answers(node: &Node, tenant: &str) -> Vec<String> {
    // A server sets this owner for a caller that it has authenticated.
    let mut authenticated = context_of(tenant);
    authenticated.principal = Some("8".into());
    authenticated.key = Some("k".into());
    authenticated.key_owner = authenticated.qualified_principal();
    let answers = [
        node.send(Draw {}).tenant(tenant).key("k").await,
        node.send(Draw {}).principal("7").tenant(tenant).key("k").await,
        node.send(Draw {}).context(authenticated).await,
        node.send(Review(0)).tenant(tenant).key("k").await,
        node.send(Review(0)).principal("7").tenant(tenant).key("k").await,
    ];
    answers.into_iter().map(|answer| answer.expect("an id").to_string()).collect()
}

fn write(golden: &Path) {
    run(1, async |host| {
        let node = start(&host, without_tenants()).await;
        node.send(Issue(3)).await.expect("issued");
        node.send(Greet(8)).key("greet-8").await.expect("greeted");
        let without_tenant = node.send(Draw {}).key("plain").await.expect("drawn");
        node.shutdown().await;

        let node = start(&host, billing()).await;
        node.tenants().assign::<Invoice>(&3, "south").await.expect("assigned");
        node.tenants().assign_person(&("customer", 8), "south").await.expect("assigned");
        issue_two(&node).await;
        let mut ids = answers(&node, "north").await;
        ids.push(without_tenant.to_string());
        let running = node.send(Review(RUNNING)).tenant("north").key("running").deadline(SECOND);
        running.await.expect_err("it runs");
        for name in ["kept", "replaced", "removed"] {
            node.send(Remind(name.into(), 1)).tenant("north").await.expect("sent");
        }
        node.send(Greet(7)).tenant("north").key("greet-7").await.expect("greeted");
        node.send(Claim(1)).tenant("north").await.expect("claimed");
        node.shutdown().await;

        save_disk(&host, golden);
        fs::write(golden.join("answers.txt"), ids.join("\n")).expect("written");
    });
}

async fn open(host: &Arc<VirtualHost>, golden: &Path) -> Node {
    load_disk(host, golden).await;
    host.step_wall(MINUTE);
    start(host, billing()).await
}

async fn check_keys(node: &Node, golden: &Path) {
    let text = fs::read_to_string(golden.join("answers.txt")).expect("a file");
    let mut of_north = Vec::from_iter(text.lines().map(str::to_owned));
    let without_tenant = of_north.pop().expect("an id");

    assert!(answers(node, "south").await.iter().all(|id| !of_north.contains(id)));
    assert_eq!(answers(node, "north").await, of_north);

    let in_tenant = node.send(Draw {}).tenant("north").key("plain").await.expect("drawn");
    assert_ne!(in_tenant.to_string(), without_tenant);
    assert_eq!(node.send(Draw {}).key("plain").await.expect("drawn").to_string(), without_tenant);
}

async fn check_running_saga(node: &Node) {
    let saga = || node.saga::<Review>("running");
    assert_eq!(saga().tenant("north").exists().await, Ok(true));
    assert_eq!(saga().tenant("south").exists().await, Ok(false));
    assert!(saga().tenant("south").cancel("by mistake").await.is_err());

    node.host().sleep(Duration::from_secs(RUNNING)).await;
    let join = async |tenant| node.send(Review(RUNNING)).tenant(tenant).key("running").await;
    assert!(join("north").await.is_ok());
    assert_eq!(fault(join("south").await).code(), FaultCode::SagaRunning);
}

async fn check_jobs(node: &Node) {
    let state = || node.sends().state::<Pay>("kept");
    assert_eq!(within("north", state()).await, Ok(Some(SendState::Pending { attempts: 0 })));
    assert_eq!(within("south", state()).await, Ok(None));
    assert_eq!(state().await, Ok(None));

    let before = payments(node, 1).await;
    assert_denied(node.send(Unsend("kept".into())).await);
    node.send(Unsend("kept".into())).tenant("south").await.expect("it removes nothing");
    node.send(Remind("kept".into(), 2)).tenant("south").await.expect("sent");
    node.send(Remind("replaced".into(), 1)).tenant("north").await.expect("replaced");
    node.send(Unsend("removed".into())).tenant("north").await.expect("removed");
    assert_eq!(node.sends().list("", 10).await.expect("listed").items.len(), 3);
    node.host().sleep(REMINDER + MINUTE).await;
    assert_eq!([payments(node, 1).await, payments(node, 2).await], [before + 2, 1]);
}

async fn check_person(node: &Node) {
    let stored = node.send(Greet(7)).tenant("north").key("greet-7").await.expect("recorded");
    assert_eq!(greet(node, "north", 7).await, stored);
    assert_denied(node.send(Greet(7)).await);
    assert!(erase(node, "south", 7).await.is_err());
    assert_ne!(greet(node, "south", 7).await, stored);
    erase(node, "south", 7).await.expect("erased");
    assert!(!is_erased(node, &stored).await);
    erase(node, "north", 7).await.expect("erased");
    assert!(is_erased(node, &stored).await);
}

/// Invoice 3 and customer 8 are from before the tenants, and assigned to South.
async fn check_assigned(node: &Node) {
    assert_eq!(invoices_of(node, "north").await, Ok(vec![1]));
    assert_eq!(invoices_of(node, "south").await, Ok(vec![2, 3]));
    assert_eq!(node.send(Pay(3)).tenant("south").await, Ok(()));
    assert_denied(node.send(Pay(3)).await);
    let stored = node.send(Greet(8)).key("greet-8").await.expect("recorded");
    assert_eq!(greet(node, "south", 8).await, stored);
    assert_ne!(greet(node, "north", 8).await, stored);
}

fn check_names(golden: &Path) {
    run(2, async |host| {
        let node = open(&host, golden).await;
        check_keys(&node, golden).await;
        check_person(&node).await;
        assert_eq!(node.send(Claim(1)).tenant("south").await, Ok(false));
        assert_eq!(node.send(Claim(1)).tenant("north").await, Ok(true));
        check_jobs(&node).await;
    });
    run(2, async |host| check_running_saga(&open(&host, golden).await).await);
}

fn stored(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden").join(name)
}

#[test]
fn former_names_count_only_for_the_tenant_that_recorded_them() {
    check_names(&stored("tenants-before-owners"));
}

#[test]
fn a_guest_gets_the_former_answer_of_a_guest_and_a_principal_does_not() {
    run(2, async |host| {
        let node = open(&host, &stored("tenants-before-owners")).await;
        let draw = async |principal: Option<&str>| {
            let mut client = Context::default();
            client.principal = principal.map(Into::into);
            client.key_owner = Some(catga_vocabulary::key_owners::OF_CLIENT.into());
            node.send(Draw {}).context(client).key("plain").await
        };
        assert_eq!(draw(None).await, node.send(Draw {}).key("plain").await);
        assert_eq!(fault(draw(Some("ann")).await).code(), FaultCode::WrongState);
    });
}

#[test]
fn what_an_earlier_release_began_without_a_tenant_can_be_assigned() {
    run(2, async |host| {
        let node = open(&host, &stored("tenants-before-owners")).await;
        assert_eq!(code(invoices_of(&node, "south").await), Some(FaultCode::WrongState));
        assert_denied(node.send(Greet(8)).tenant("south").await);
        node.tenants().assign_all("south").await.expect("assigned");
        check_assigned(&node).await;

        // The payment without a tenant is in a stream of North.
        let page = node.events().of_tenant("north").of::<Paid>().page(10).await.expect("read");
        assert_eq!(page.events.len(), 1);
    });
}

fn check_with_owners(golden: &Path) {
    check_names(golden);
    run(2, async |host| check_assigned(&open(&host, golden).await).await);
}

#[test]
fn stored_names_with_tenants_are_found() {
    check_with_owners(&stored("tenant-names"));
}

#[test]
fn names_of_this_build_are_found() {
    let dir = tempfile::tempdir().expect("a directory");
    let path = std::env::var_os("GOLDEN_TENANT_NAMES").map_or(dir.path().to_owned(), Into::into);
    write(&path);
    check_with_owners(&path);
}
