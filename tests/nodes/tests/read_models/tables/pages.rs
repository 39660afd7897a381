//! A query reads a deferred table in pages, whose rows have a list and a flattened part.

use catga::{Page, Paged};
use catga_tests::TestCluster;

use super::*;

#[derive(Query, Serialize, Deserialize)]
#[query(name = "sales.page", reply = Paged<Line>)]
struct ListSales {
    #[serde(flatten)]
    page: Page,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Line {
    sku: String,
    numbers: Vec<i64>,
    #[serde(flatten)]
    details: Details,
}

#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Details {
    pieces: u32,
    dear: bool,
}

struct Reports(Table<Sales>);

#[service]
impl Reports {
    async fn sell(&self, cmd: Sell, tx: &mut Tx) -> Answer<()> {
        tx.append(Sold { sku: cmd.sku, cents: cmd.cents.iter().sum() });
        Ok(())
    }

    async fn list(&self, query: ListSales) -> Answer<Paged<Line>> {
        let sql =
            "select sku, cents, pieces, cents > 5 as dear, json_array(pieces, cents) as numbers
                   from sales order by cents desc, sku";
        Ok(self.0.page(sql, (), &query.page).await?)
    }
}

fn line(sku: &str, cents: i64) -> Line {
    let details = Details { pieces: 1, dear: cents > 5 };
    Line { sku: sku.to_owned(), numbers: vec![1, cents], details }
}

#[test]
fn another_node_continues_a_list_with_the_newest_rows() {
    catga_testkit::run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let reports = || Catga::builder().service(|n| Reports(n.deferred_table()));
        let nodes = cluster.start_all(|_| reports()).await;
        let list = |after| ListSales { page: Page { after, limit: 2 } };
        for (sku, cents) in [("tea", 9), ("milk", 7), ("rice", 7)] {
            sell(&nodes[0], sku, &[cents]).await;
        }
        let first = nodes[0].ask(list(None)).await.expect("a page");
        assert_eq!(first.items, [line("tea", 9), line("milk", 7)]);
        let milk_in_hex = "6d696c6b";
        assert!(first.next.as_ref().is_some_and(|next| !next.contains(milk_in_hex)));

        sell(&nodes[0], "wine", &[20]).await;
        sell(&nodes[0], "salt", &[1]).await;
        let second = nodes[1].ask(list(first.next)).after(nodes[0].position()).await;
        assert_eq!(second, Ok(Paged { items: vec![line("rice", 7), line("salt", 1)], next: None }));

        let malformed = nodes[2].ask(list(Some("milk".to_owned()))).await;
        let Err(Failure::Fault(fault)) = malformed else { panic!("{malformed:?}") };
        assert_eq!(fault.code(), FaultCode::InvalidMessage);
    });
}
