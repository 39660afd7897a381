//! One service handles the command, and another one has the table.

use super::*;

#[derive(Query, Serialize, Deserialize)]
#[query(name = "sales.count", reply = Option<u32>)]
struct CountSales {}

struct Seller;

#[service]
impl Seller {
    async fn sell(&self, cmd: Sell, tx: &mut Tx) -> Answer<()> {
        tx.append(Sold { sku: cmd.sku, cents: 1 });
        Ok(())
    }
}

struct Counter(Table<Slow>);

#[service]
impl Counter {
    async fn count(&self, _query: CountSales) -> Answer<Option<u32>> {
        Ok(self.0.row("select count(*) from sales", ()).await?)
    }
}

#[tokio::test]
async fn a_default_query_or_a_local_one_with_a_position_shows_the_callers_write() {
    let builder = Catga::builder().service(|_| Seller).service(|n| Counter(n.table()));
    let node = builder.start().await.expect("starts");
    sell(&node, "tea", &[]).await;
    assert_eq!(node.ask(CountSales {}).await, Ok(Some(1)));
    sell(&node, "milk", &[]).await;
    let count =
        node.ask(CountSales {}).level(catga::read_models::ReadLevel::Local).after(node.position());
    assert_eq!(count.await, Ok(Some(2)));
}
