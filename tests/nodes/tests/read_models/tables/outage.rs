//! The database of a table is down for a while.

use std::sync::atomic::AtomicBool;

use catga::host::Host;
use catga_vocabulary::{Cancelled, Offset, RowSet, Statement, TableQuery};

use super::*;

/// A backend, or one of its stores, that begins no transaction while `is_down` is set.
#[derive(Debug)]
pub(super) struct Unreliable<T> {
    inner: T,
    is_down: Arc<AtomicBool>,
    error: fn(String) -> TableError,
}

impl Unreliable<Sqlite> {
    pub(super) fn sqlite(is_down: Arc<AtomicBool>) -> Self {
        Self { inner: Sqlite, is_down, error: TableError::Unavailable }
    }

    pub(super) fn failing_with(self, error: fn(String) -> TableError) -> Self {
        Self { error, ..self }
    }
}

impl TableBackend for Unreliable<Sqlite> {
    fn open(&self, place: TablePlace) -> TableFuture<'_, Result<Arc<dyn TableStore>, TableError>> {
        Box::pin(async {
            let inner = self.inner.open(place).await?;
            let store = Unreliable { inner, is_down: self.is_down.clone(), error: self.error };
            Ok(Arc::new(store) as Arc<_>)
        })
    }
}

impl TableStore for Unreliable<Arc<dyn TableStore>> {
    fn position(&self) -> TableFuture<'_, Result<Offset, TableError>> {
        self.inner.position()
    }

    fn begin(&self, from: Offset, to: Offset) -> TableFuture<'_, Result<(), TableError>> {
        match self.is_down.load(Ordering::Relaxed) {
            true => Box::pin(ready(Err((self.error)("it is down".to_owned())))),
            false => self.inner.begin(from, to),
        }
    }

    fn run<'a>(&'a self, statements: &'a [Statement]) -> TableFuture<'a, Result<(), TableError>> {
        self.inner.run(statements)
    }

    fn commit(&self) -> TableFuture<'_, Result<(), TableError>> {
        self.inner.commit()
    }

    fn query<'a>(
        &'a self,
        query: &'a TableQuery,
        cancelled: &'a Cancelled,
    ) -> TableFuture<'a, Result<RowSet, TableError>> {
        self.inner.query(query, cancelled)
    }
}

pub(super) struct Seller;

#[service]
impl Seller {
    async fn sell(&self, cmd: Sell, tx: &mut Tx) -> Answer<()> {
        tx.append(Sold { sku: cmd.sku, cents: 1 });
        Ok(())
    }
}

struct Auditor(Table<Sales>, Arc<AtomicU32>);

#[service]
impl Auditor {
    #[subscriber(name = "audit", each = "cluster", from = "start")]
    async fn audit(&self, _event: &Sold, _tx: &mut Tx) -> Result<(), Fault> {
        self.0.rows::<Sale>(ALL, ()).await?;
        self.1.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

#[test]
fn a_subscriber_waits_for_its_table() {
    catga_testkit::run(1, async |host| {
        let (is_down, audited) = (Arc::<AtomicBool>::default(), Arc::<AtomicU32>::default());
        let builder = Catga::builder().host(host.clone()).service(|_| Seller);
        let counter = audited.clone();
        let builder = builder.service(|n| Auditor(n.table(), counter));
        let node = builder.tables(Unreliable::sqlite(is_down.clone())).start().await;
        let node = node.expect("it starts");
        is_down.store(true, Ordering::Relaxed);
        sell(&node, "tea", &[1]).await;
        host.sleep(Duration::from_secs(300)).await;
        assert_eq!(node.letters().with_source("audit").all().await, Ok(Vec::new()));
        let reasons = node.health().degraded;
        assert!(reasons.iter().any(|it| it.contains("`audit` cannot continue")), "{reasons:?}");
        is_down.store(false, Ordering::Relaxed);
        host.sleep(Duration::from_secs(30)).await;
        assert_eq!((audited.load(Ordering::Relaxed), node.health().degraded), (1, Vec::new()));
    });
}
#[derive(Debug)]
struct Unreachable;

impl TableBackend for Unreachable {
    fn open(&self, _: TablePlace) -> TableFuture<'_, Result<Arc<dyn TableStore>, TableError>> {
        Box::pin(ready(Err(TableError::Unavailable("the password is wrong".to_owned()))))
    }
}

#[test]
fn a_node_that_waits_for_its_tables_does_not_stay_the_leader() {
    catga_testkit::run(1, async |host| {
        let cluster = catga_tests::TestCluster::on_server(&host, 1, 2);
        let seller = || Catga::builder().service(|_| Seller);
        let waiting = seller().service(|n| Auditor(n.table(), Arc::default())).tables(Unreachable);
        let healthy = async {
            host.sleep(Duration::from_secs(5)).await;
            let node = cluster.start(1, seller()).await;
            sell(&node, "tea", &[1]).await;
            assert!(node.cluster().status().is_leader);
        };
        tokio::select! {
            _ = cluster.try_start(0, waiting) => panic!("it has no tables"),
            () = host.sleep(Duration::from_secs(60)) => panic!("the healthy node takes no command"),
            () = healthy => {}
        }
    });
}
