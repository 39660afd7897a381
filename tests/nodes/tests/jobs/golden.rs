//! Opens `tests/golden/send-options`. The saga `1` has the only place of its key, and the send of saga `2` waits.

use std::path::Path;

use catga::DataDir;
use catga::prelude::*;
use catga_testkit::Wait;
use catga_tests::copy_dir;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "plan")]
struct Plan(String, String);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "migrate")]
struct Migrate {}

struct Migrations;

#[service]
impl Migrations {
    async fn plan(&self, Plan(key, tenant): Plan, tx: &mut Tx) -> Answer<()> {
        tx.send(Migrate {}).key(key).concurrency(&tenant, 1);
        Ok(())
    }

    async fn migrate(&self, _: Migrate, saga: &Saga) -> Answer<()> {
        saga.sleep(std::time::Duration::from_hours(90 * 365 * 24)).await;
        Ok(())
    }
}

async fn start(dir: &Path) -> Node {
    let builder = Catga::builder().name("golden").service(|_| Migrations);
    builder.data_dir(DataDir::new(dir).segment_bytes(4096)).start().await.expect("starts")
}

async fn plan(node: &Node, key: &str, tenant: &str) {
    node.send(Plan(key.to_owned(), tenant.to_owned())).await.expect("planned");
}

async fn begun(node: &Node, key: &str) {
    let exists = async || node.saga::<Migrate>(key).status().await.is_ok();
    Wait::secs(30).until_async("the saga begins", exists).await;
}

/// `GOLDEN_SEND_OPTIONS=DIR` writes such a directory.
#[tokio::test]
async fn a_stored_send_keeps_its_key_and_its_limit() {
    if let Some(dir) = std::env::var_os("GOLDEN_SEND_OPTIONS") {
        let node = start(dir.as_ref()).await;
        plan(&node, "1", "acme").await;
        begun(&node, "1").await;
        plan(&node, "2", "acme").await;
        node.shutdown().await;
    }
    let dir = tempfile::tempdir().expect("a directory");
    copy_dir(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../golden/send-options"), dir.path());
    let node = start(dir.path()).await;
    plan(&node, "3", "acme").await;
    plan(&node, "4", "other").await;
    begun(&node, "4").await;
    assert_eq!(node.sends().list("", 10).await.expect("listed").items.len(), 2);
    node.saga::<Migrate>("1").cancel("it is done").await.expect("cancelled");
    begun(&node, "2").await;
    node.shutdown().await;
}
