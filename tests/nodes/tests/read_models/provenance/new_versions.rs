//! Releases that bring a new read model, or a new version of one, after events were forgotten.

use catga::tools::{Which, restore_on};
use catga_tests::TestCluster;

use super::*;

macro_rules! totals {
    ($($name:ident($($options:tt)*))*) => {$(
        #[derive(Default, Serialize, Deserialize)]
        struct $name(u64);

        #[projection($($options)*)]
        impl $name {
            fn filled(&mut self, _event: &Filled) { self.0 += 1; }
        }
    )*};
}

totals! {
    First(name = "total", version = 1)
    Second(name = "total", version = 2)
    Renamed(name = "sum", version = 1)
    Accepted(name = "total", version = 2, accept = "d8337ab8")
    Third(name = "total", version = 3, accept = "ac0f701a")
    RolledBack(name = "total", version = 2, accept = "f83dc41d")
    WithoutForgotten(name = "total", version = 2, needs_forgotten = false)
}

/// Leaves two of five events.
const FORGETTING: &[Op] = &[Create, Fill(3), BeginAgain, Fill(2)];

fn with<P: Projection>() -> catga::Builder {
    Catga::builder().service(|n| {
        n.projection::<P>();
        Ledger::default()
    })
}

#[test]
fn a_new_version_or_name_is_refused_and_the_former_release_keeps_its_total() {
    run(1, async |host| {
        release::<First>(&host, FORGETTING, |it| it.0).await;
        let why = refusal::<Second>(&host).await;
        assert!(why.contains("projection `total` would lack forgotten events"), "{why}");
        assert!(
            why.contains(r#"`accept = "d8337ab8"`"#) && why.contains("CATGA_ACCEPT=d8337ab8"),
            "{why}"
        );
        assert!(refusal::<Renamed>(&host).await.contains("projection `sum` would lack"));
        assert_eq!(release::<First>(&host, &[], |it| it.0).await, (5, vec![]));
        assert_eq!(release::<WithoutForgotten>(&host, &[], |it| it.0).await, (2, vec![]));
    });
}

#[test]
fn a_new_version_passes_while_nothing_is_forgotten() {
    run(1, async |host| {
        release::<First>(&host, &[Create, Fill(3)], |it| it.0).await;
        assert_eq!(release::<Second>(&host, &[], |it| it.0).await, (3, vec![]));
    });
}

#[test]
fn an_accepted_loss_is_served_and_does_not_excuse_a_later_one() {
    run(1, async |host| {
        release::<First>(&host, FORGETTING, |it| it.0).await;
        assert_eq!(release::<Accepted>(&host, &[BeginAgain], |it| it.0).await, (2, vec![]));
        assert_eq!(release::<Second>(&host, &[], |it| it.0).await, (2, vec![]));
        host.disk().flip_bit("/data/views/total.view", 60).expect("a checkpoint");
        assert_eq!(release::<Accepted>(&host, &[], |it| it.0).await, (0, vec!["view-incomplete"]));
    });
}

#[test]
fn the_id_of_a_version_does_not_cover_a_rollback_to_it() {
    run(1, async |host| {
        release::<First>(&host, FORGETTING, |total| total.0).await;
        release::<Accepted>(&host, &[], |total| total.0).await;
        release::<Third>(&host, &[BeginAgain, Fill(1)], |total| total.0).await;

        let why = refusal::<Accepted>(&host).await;
        assert!(why.contains("goes back from its version 3 to 2"), "{why}");
        assert!(why.contains("CATGA_ACCEPT=f83dc41d"), "{why}");
        assert_eq!(release::<Third>(&host, &[], |total| total.0).await, (3, vec![]));
        assert_eq!(release::<RolledBack>(&host, &[], |total| total.0).await, (1, vec![]));
    });
}

/// [`Accepted`] with a state that cannot read its checkpoint.
#[derive(Default, Serialize, Deserialize)]
struct Reshaped(Vec<u64>);

#[projection(name = "total", version = 2, accept = "d8337ab8")]
impl Reshaped {
    fn filled(&mut self, _event: &Filled) {
        self.0.push(1);
    }
}

#[test]
fn the_id_of_a_version_does_not_cover_a_state_that_cannot_read_its_checkpoint() {
    run(1, async |host| {
        release::<First>(&host, FORGETTING, |it| it.0).await;
        release::<Accepted>(&host, &[BeginAgain], |it| it.0).await;
        let why = refusal::<Reshaped>(&host).await;
        assert!(why.contains("would lack forgotten events") && !why.contains("d8337ab8"), "{why}");
    });
}

#[test]
fn an_operator_accepts_a_loss_without_a_new_build() {
    if std::env::var_os("CATGA_ACCEPT").is_none() {
        let mut test = std::process::Command::new(std::env::current_exe().expect("a path"));
        test.arg("an_operator_accepts_a_loss_without_a_new_build").env("CATGA_ACCEPT", "d8337ab8");
        assert!(test.status().expect("it runs").success());
        return;
    }
    run(1, async |host| {
        release::<First>(&host, FORGETTING, |it| it.0).await;
        assert!(refusal::<Renamed>(&host).await.contains("would lack"));
        assert_eq!(release::<Second>(&host, &[], |it| it.0).await, (2, vec![]));
    });
}

#[test]
fn a_new_version_is_refused_on_a_node_without_data_and_on_a_restored_backup() {
    run(1, async |test| {
        let cluster = TestCluster::on_server(&test, 1, 2);
        let first = cluster.start(0, with::<First>()).await;
        change(&first, 1, FORGETTING).await.expect("changed");
        test.advance(3 * MINUTE).await;
        let why = cluster.try_start(1, with::<Second>()).await.expect_err("it has no copy");
        assert!(why.to_string().contains("would lack forgotten events"), "{why}");

        first.backup("/backups").await.expect("a backup");
        let host: Arc<dyn Host> = cluster.host(0).clone();
        restore_on(&host, "/backups", Which::Latest, "/restored", "node1").await.expect("restored");
        let restored = with::<Second>().name("node1").host(host).data_dir("/restored");
        let why = restored.start().await.expect_err("the backup has version 1");
        assert!(why.to_string().contains("would lack forgotten events"), "{why}");
    });
}

#[test]
fn the_check_of_a_backup_tells_beforehand_that_a_new_version_is_refused() {
    let dir = tempfile::tempdir().expect("a directory");
    let root = dir.path().to_owned();
    run(1, async move |host| {
        release::<First>(&host, FORGETTING, |it| it.0).await;
        let node = with::<First>().host(host.clone()).data_dir("/data").start().await;
        node.expect("it starts").backup("/backups").await.expect("a backup");
        for path in host.disk().paths().iter().filter(|path| path.starts_with("/backups")) {
            let Ok(contents) = host.disk().contents(path) else { continue };
            let copy = root.join(path.strip_prefix("/").expect("an absolute path"));
            std::fs::create_dir_all(copy.parent().expect("a directory")).expect("created");
            std::fs::write(copy, contents).expect("written");
        }
    });

    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    let refusals = |release: catga::Builder, copy: &str| {
        let backups = dir.path().join("backups");
        let check = catga::tools::check_release(release, backups, None, dir.path().join(copy));
        runtime.block_on(check).expect("checked").refusals.concat()
    };
    assert_eq!(refusals(with::<First>(), "1"), "");
    assert!(refusals(with::<Second>(), "2").contains("CATGA_ACCEPT=d8337ab8"));
    assert_eq!(refusals(with::<Accepted>(), "3"), "");
}
