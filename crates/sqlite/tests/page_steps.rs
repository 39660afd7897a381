//! The work of SQLite for one page, in steps of its virtual machine.

use std::sync::Arc;

use catga_sqlite::Sqlite;
use catga_vocabulary::{
    Cancelled, Fault, FoldError, Offset, Page, Quarantined, ReadTable, RecordedEvent, RowSet, Rows,
    SqlValue, Statement, Table, TableBackend, TableFuture, TablePlace, TableProjection, TableQuery,
    TableStore,
};
use futures_util::FutureExt;
use parking_lot::Mutex;
use rusqlite::{Connection, StatementStatus};

struct Orders;

impl TableProjection for Orders {
    const NAME: &'static str = "orders";
    const VERSION: u32 = 1;
    const SCHEMA: &'static str = "
        create table orders (id integer primary key, customer text, day integer);
        create index by_customer on orders (customer, day, id);
        create index by_name on orders (customer collate nocase, id);
        create table tags (tag text, id integer, primary key (tag, id)) without rowid;
        create index tags_of_order on tags (id)";
    const EVENTS: &'static [&'static str] = &[];

    fn fold(_event: &RecordedEvent) -> Result<Rows, FoldError> {
        Ok(Rows::none())
    }
}

/// Add `$1` orders of Ann on four days, each with a tag.
const FILL: [&str; 2] = [
    "with recursive n(i) as (select 1 union all select i + 1 from n where i < $1)
     insert into orders select i, 'ann', (i - 1) * 4 / $1 from n",
    "insert into tags select 'ann', id from orders where id <= $1",
];

/// Runs each query on the store, and again on a connection with the same rows, which counts its steps.
#[derive(Debug)]
struct Counting {
    store: Arc<dyn TableStore>,
    connection: Mutex<Connection>,
    last_steps: Mutex<i32>,
}

impl Counting {
    fn with_orders(count: i64) -> Self {
        let place = TablePlace::new(Orders::NAME, 1, 1, Orders::SCHEMA);
        let statements = FILL.map(|sql| Statement::new(sql, vec![SqlValue::Integer(count)]));
        let store = done(async {
            let store = Sqlite.open(place).await.expect("opened");
            store.begin(Offset(0), Offset(1)).await.expect("begun");
            store.run(&statements).await.expect("run");
            store.commit().await.expect("committed");
            store
        });
        let connection = Connection::open_in_memory().expect("opened");
        connection.execute_batch(Orders::SCHEMA).expect("created");
        for sql in FILL {
            connection.execute(sql, [count]).expect("filled");
        }
        Self { store, connection: Mutex::new(connection), last_steps: Mutex::new(0) }
    }

    fn steps(&self, query: &TableQuery) -> rusqlite::Result<i32> {
        let connection = self.connection.lock();
        let mut statement = connection.prepare(&query.sql)?;
        for (value, number) in query.params.iter().zip(1..) {
            let index = statement.parameter_index(&format!("${number}"))?.expect("it is used");
            match value {
                SqlValue::Integer(value) => statement.raw_bind_parameter(index, value)?,
                SqlValue::Text(value) => statement.raw_bind_parameter(index, value)?,
                other => panic!("no column has {other}"),
            }
        }
        statement.raw_query().mapped(|_| Ok(())).collect::<rusqlite::Result<()>>()?;
        Ok(statement.get_status(StatementStatus::VmStep))
    }
}

impl ReadTable for Counting {
    fn query(&self, query: TableQuery) -> TableFuture<'_, Result<RowSet, Fault>> {
        *self.last_steps.lock() = self.steps(&query).expect("valid");
        Box::pin(async move {
            Ok(self.store.query(&query, &Cancelled::default()).await.expect("valid"))
        })
    }

    fn stopped(&self) -> Option<&Quarantined> {
        None
    }
}

fn done<T>(call: impl Future<Output = T>) -> T {
    call.now_or_never().expect("SQLite blocks")
}

/// The steps for the first 10 rows of `sql`, and for 10 rows within the second day.
fn steps(orders: usize, sql: &str) -> [i32; 2] {
    let counting = Arc::new(Counting::with_orders(orders as i64));
    let table = Table::<Orders>::over(counting.clone());
    let next = |after, limit| {
        let page = done(table.page::<(u32, u32, String)>(sql, ("ann",), &Page { after, limit }));
        Some(page.expect("read").next.expect("more rows"))
    };
    next(None, 10);
    let first = *counting.last_steps.lock();
    let within_second_day = (0..3).fold(None, |after, _| next(after, orders / 8));
    next(within_second_day, 10);
    let late = *counting.last_steps.lock();
    [first, late]
}

#[test]
fn a_page_takes_the_same_steps_in_a_table_of_ten_times_the_size() {
    let tags = "(select json_group_array(tag) from tags where tags.id = o.id) as tags";
    for rest in [
        "from orders o where customer = $1 order by day, id",
        "from orders o where customer = $1 order by day desc, id desc",
        "from orders o where +customer = $1 order by id desc",
    ] {
        let sql = format!("select id, day, {tags} {rest}");
        assert_eq!(steps(8_000, &sql), steps(800, &sql), "{sql}");
    }
    let by_tag = format!(
        "select t.id, day, {tags} from tags t join orders o on o.id = t.id where tag = $1 order by t.id desc"
    );
    assert_eq!(steps(8_000, &by_tag), steps(800, &by_tag));

    let by_name =
        "select id, day, customer from orders where $1 <> '' order by customer collate nocase, id";
    assert_eq!(steps(8_000, by_name), steps(800, by_name));

    let unindexed = format!(
        "select id, 3 - day as ago, {tags} from orders o where customer = $1 order by ago, id"
    );
    assert!(steps(8_000, &unindexed)[1] > 5 * steps(800, &unindexed)[1], "the count sees a scan");
}
