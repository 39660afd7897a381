use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use catga_journal::Survives;
use catga_servers::{Certificates, MongoSet};
use futures_util::StreamExt;
use mongodb::bson::doc;

use crate::log::{assert_unusable, execute, record, store, wait_until};

#[tokio::test]
async fn a_user_logs_in_over_tls_with_the_roles_that_the_messages_name() {
    let (files, others) = (Certificates::generate(), Certificates::generate());
    let path = |file: &str| files.path(file).display().to_string();
    for name in ["server", "client"] {
        let read = |ending| fs::read(path(&format!("{name}.{ending}"))).expect("read");
        fs::write(path(name), [read("pem"), read("key")].concat()).expect("written");
    }
    fs::write(path("members"), "keyofthemembers").expect("written");
    fs::set_permissions(path("members"), fs::Permissions::from_mode(0o600)).expect("set");
    let (ca, server, members) = (path("ca.pem"), path("server"), path("members"));
    // `allowTLS`, since the set is formed without TLS. SCRAM is slow in a debug build, so it has the fewest rounds.
    let arguments = format!(
        "--keyFile {members} --tlsMode allowTLS --tlsCAFile {ca} --tlsCertificateKeyFile {server} \
         --setParameter scramSHA256IterationCount=5000"
    );
    let arguments = Vec::from_iter(arguments.split_whitespace());
    let set = MongoSet::start_with(1, Duration::from_secs(10), &arguments).expect("a replica set");
    let url = |login: &str, ca: &str| {
        let (address, client) = (set.servers[0].address(), path("client"));
        format!(
            "mongodb://{login}{address}/shop?authSource=admin&tlsCAFile={ca}&tlsCertificateKeyFile={client}"
        )
    };
    let create_user = |name: &str, role: &str| {
        doc! { "createUser": name, "pwd": "secret", "roles": [{ "role": role, "db": "admin" }] }
    };
    execute(&set.url(), "admin", create_user("root", "root")).await;
    let (root, app) = (url("root:secret@", &ca), url("app:secret@", &path("windows-ca.pem")));
    execute(&root, "admin", create_user("app", "read")).await;
    let grant = async |role: &str, database: &str| {
        let grant = doc! { "grantRolesToUser": "app", "roles": [{ "role": role, "db": database }] };
        execute(&root, "admin", grant).await;
    };

    let shop = store(&app);
    assert_unusable(shop.pointer().await, "the role `readWrite` in the database `shop`");
    grant("readWrite", "shop").await;
    assert_eq!(shop.swap_pointer(0, record(1)).await, Ok(true));
    let tape = shop.create(1).await.expect("created");
    tape.write(1, vec![record(1)]).await.expect("written");
    tape.write(2, vec![record(2)]).await.expect("written");
    tape.cut(2).await.expect("cut");
    assert_eq!(tape.read(1).next().await, Some(Ok((2, record(2)))));
    let unchecked = tape.properties().guarantees;
    assert_eq!(unchecked.survives, Survives::Nothing);
    assert!(unchecked.remedy.contains("`clusterMonitor`"), "{unchecked:?}");
    grant("clusterMonitor", "admin").await;
    let tape = shop.open(1).await.expect("opened");
    assert_eq!(tape.properties().guarantees.survives, Survives::PowerLoss);

    let refusal =
        async |url: String, expected| assert_unusable(store(&url).pointer().await, expected);
    tokio::join!(
        refusal(url("app:not-secret@", &ca), "refuses the user \"app\""),
        refusal(set.url(), "requires a login"),
        refusal(url("", &others.path("ca.pem").display().to_string()), "the server's CA"),
        refusal(app.replace("127.0.0.1", "localhost"), "not valid for name"),
        refusal(url("", &path("none.pem")), "none.pem"),
        refusal(url("", &path("client.key")), "holds no certificate"),
    );

    // The server logs the connections of the former user out, and keeps them open.
    execute(&root, "admin", doc! { "dropUser": "app" }).await;
    execute(&root, "admin", create_user("app", "readWriteAnyDatabase")).await;
    wait_until("the node logs in again", async || shop.pointer().await.is_ok()).await;
}
