//! Each read of a handler with a `Tx` adds a condition to its commit.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use catga::history::{At, Offset};
use catga::prelude::*;
use catga::{Builder, FaultCode, Limits, NodeHandle, Position, States};
use catga_testkit::run;
use catga_tests::{TestCluster, fault, ms};
use futures_util::future::join_all;

const PLACES: u32 = 3;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "seat.booked", stream = Seat, key = seat, tag = course)]
struct Booked {
    seat: u32,
    course: u32,
}

/// The projection folds it, and its command reads nothing.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "seat.cleaned", stream = Seat, key = seat)]
struct Cleaned {
    seat: u32,
}

/// It changes the count of a course, and has no tag.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "seat.moved", stream = Seat, key = seat)]
struct Moved {
    seat: u32,
    course: u32,
}

/// No view folds it.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "course.filled", stream = Course, key = id, tag = teacher)]
struct Filled {
    id: u32,
    teacher: u32,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Seat {
    course: u32,
}

#[aggregate(name = "seat")]
impl Seat {
    fn booked(&mut self, event: &Booked) {
        self.course = event.course;
    }

    fn moved(&mut self, event: &Moved) {
        self.course = event.course;
    }

    fn cleaned(&mut self, _event: &Cleaned) {}

    #[index]
    fn course(&self) -> u32 {
        self.course
    }

    /// Stands for any other value that is the same in several courses.
    #[index]
    fn building(&self) -> u32 {
        1
    }
}

#[derive(Clone, Default)]
struct Course {
    taken: u32,
}

#[aggregate(name = "course")]
impl Course {
    fn filled(&mut self, _event: &Filled) {
        self.taken += 1;
    }
}

/// The course of each booking.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Bookings(Vec<u32>);

#[projection(name = "bookings", version = 1)]
impl Bookings {
    fn booked(&mut self, event: &Booked) {
        self.0.push(event.course);
    }

    fn moved(&mut self, event: &Moved) {
        self.0.push(event.course);
    }

    fn cleaned(&mut self, _event: &Cleaned) {}
}

fn count_in(bookings: &View<Bookings>, course: u32) -> Result<u32, Fault> {
    bookings.read(|bookings| bookings.0.iter().filter(|booked| **booked == course).count() as u32)
}

struct SeatRows;

#[table(name = "seats", version = 1, schema = "create table seats (seat integer, course integer)")]
impl SeatRows {
    fn booked(event: &Booked) -> Rows {
        rows!("insert into seats values ($1, $2)", event.seat, event.course)
    }
}

/// How the handler counts the bookings of a course.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
enum Reading {
    State,
    LatestState,
    List,
    /// The seats of all courses, by a value that is also the number of a course.
    ListOfBuilding,
    /// The seats of all courses, by a range that begins with the first.
    ListOfRange,
    /// Reads the list of the course, and counts that of the building.
    TwoLists,
    Projection,
    Table,
    Query,
    History,
    /// Up to a position that the node has not reached, as if a client had got it from another node.
    BoundedHistory,
    UnguardedState,
    UnguardedList,
    UnguardedProjection,
    UnguardedHistory,
}

/// Replies with the number of earlier bookings, or with none if the course is full.
#[derive(Clone, Command, Serialize, Deserialize)]
#[command(name = "seat.book", reply = Option<u32>)]
struct Book {
    seat: u32,
    course: u32,
    places: u32,
    reading: Reading,
    required: Option<String>,
    /// True if the handler reads in a task that it spawns.
    is_spawned: bool,
}

impl Book {
    fn by(reading: Reading) -> Self {
        Self { seat: 0, course: 1, places: PLACES, reading, required: None, is_spawned: false }
    }

    fn spawned(self) -> Self {
        Self { is_spawned: true, ..self }
    }

    fn requiring(self, tag: &str) -> Self {
        Self { required: Some(tag.to_owned()), ..self }
    }
}

/// Books two seats of course 1, and counts the bookings before each.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "seat.book-pair")]
struct BookPair {
    reading: Reading,
    is_spawned: bool,
}

/// Fills course 2, and then counts the bookings of course 1.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "course.fill-other", reply = u32)]
struct FillOther(Reading);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "seat.clean")]
struct Clean(u32);

#[derive(Query, Serialize, Deserialize)]
#[query(name = "course.count", reply = u32)]
struct Count(u32);

struct Janitor(View<Bookings>);

#[service]
impl Janitor {
    async fn clean(&self, Clean(seat): Clean, tx: &mut Tx) -> Answer<()> {
        tx.append(Cleaned { seat });
        Ok(())
    }

    async fn count(&self, Count(course): Count) -> Answer<u32> {
        Ok(count_in(&self.0, course)?)
    }
}

#[derive(Clone)]
struct School {
    courses: States<Course>,
    seats: States<Seat>,
    bookings: View<Bookings>,
    rows: Option<Table<SeatRows>>,
    node: NodeHandle,
    runs: Arc<AtomicU32>,
}

impl School {
    async fn count(&self, course: u32, reading: Reading, is_spawned: bool) -> Result<u32, Fault> {
        if !is_spawned {
            return self.taken(course, reading).await;
        }
        let school = self.clone();
        tokio::spawn(async move { school.taken(course, reading).await }).await.expect("it ends")
    }

    async fn taken(&self, course: u32, reading: Reading) -> Result<u32, Fault> {
        let node = self.node.get()?;
        let booked = || node.events().of::<Booked>();
        Ok(match reading {
            Reading::State => self.courses.get(&course).await?.unwrap_or_default().taken,
            Reading::UnguardedState => {
                self.courses.unguarded().get(&course).await?.unwrap_or_default().taken
            }
            Reading::LatestState => node
                .state::<Course>(&course)
                .at(At::Latest)
                .await
                .map_or(0, |past| past.state.taken),
            Reading::List => self.seats.by(Seat::COURSE).is(course).count().await? as u32,
            Reading::ListOfBuilding => {
                self.seats.by(Seat::BUILDING).is(1_u32).count().await? as u32
            }
            Reading::ListOfRange => {
                self.seats.by(Seat::COURSE).range(1_u32..).count().await? as u32
            }
            Reading::TwoLists => {
                self.seats.by(Seat::COURSE).is(course).count().await?;
                self.seats.by(Seat::BUILDING).is(1_u32).count().await? as u32
            }
            Reading::UnguardedList => {
                self.seats.unguarded().by(Seat::COURSE).is(course).count().await? as u32
            }
            Reading::Projection => count_in(&self.bookings, course)?,
            Reading::UnguardedProjection => count_in(&self.bookings.unguarded(), course)?,
            Reading::Table => {
                let rows = self.rows.as_ref().expect("the school has a table");
                let sql = "select count(*) from seats where course = $1";
                rows.row::<u32>(sql, (course,)).await?.unwrap_or_default()
            }
            Reading::Query => node.ask(Count(course)).await.map_err(Failure::into_fault)?,
            Reading::History => booked().page(100).await?.events.len() as u32,
            Reading::BoundedHistory => {
                let later = Position { offset: Offset(1_000_000), ..node.position() };
                booked().before(later).page(100).await?.events.len() as u32
            }
            Reading::UnguardedHistory => booked().unguarded().page(100).await?.events.len() as u32,
        })
    }
}

#[service]
impl School {
    async fn book(&self, cmd: Book, tx: &mut Tx) -> Answer<Option<u32>> {
        self.runs.fetch_add(1, Ordering::Relaxed);
        let Book { seat, course, places, reading, required, is_spawned } = cmd;
        if let Some(tag) = required {
            tx.require(Tag::from_stored(tag));
        }
        let taken = self.count(course, reading, is_spawned).await?;
        // Concurrent commands all read before the first one commits.
        tokio::time::sleep(ms(2)).await;
        if taken >= places {
            return Ok(None);
        }
        tx.append(Booked { seat, course });
        tx.append(Filled { id: course, teacher: 7 });
        Ok(Some(taken))
    }

    async fn book_pair(&self, cmd: BookPair, tx: &mut Tx) -> Answer<()> {
        for seat in 0..2 {
            self.count(1, cmd.reading, cmd.is_spawned).await?;
            tx.append(Booked { seat, course: 1 });
            tx.append(Filled { id: 1, teacher: 7 });
            // The next read is in another poll.
            tokio::time::sleep(ms(2)).await;
        }
        Ok(())
    }

    async fn fill_other(&self, cmd: FillOther, tx: &mut Tx) -> Answer<u32> {
        tx.append(Filled { id: 2, teacher: 7 });
        let taken = self.taken(1, cmd.0).await?;
        tx.append(Booked { seat: 0, course: 1 });
        tx.append(Filled { id: 1, teacher: 7 });
        Ok(taken)
    }
}

fn school(runs: &Arc<AtomicU32>, has_table: bool) -> Builder {
    let runs = Arc::clone(runs);
    Catga::builder().service(|n| Janitor(n.projection())).service(move |n| School {
        courses: n.states(),
        seats: n.states(),
        bookings: n.projection(),
        rows: has_table.then(|| n.table()),
        node: n.node_handle(),
        runs,
    })
}

/// Sends eight such commands at once to a new node. Returns how many have got a place.
fn race(book: Book) -> usize {
    run(1, async |host| {
        let has_table = matches!(book.reading, Reading::Table);
        let node = school(&Arc::default(), has_table).host(host).start().await.expect("it starts");
        let send = async |seat| node.send(Book { seat, ..book.clone() }).await.expect("answered");
        join_all((0..8).map(send)).await.into_iter().flatten().count()
    })
}

const GUARDED: [Reading; 8] = [
    Reading::State,
    Reading::LatestState,
    Reading::List,
    Reading::Projection,
    Reading::Table,
    Reading::Query,
    Reading::History,
    Reading::BoundedHistory,
];

const UNGUARDED: [Reading; 4] = [
    Reading::UnguardedState,
    Reading::UnguardedList,
    Reading::UnguardedProjection,
    Reading::UnguardedHistory,
];

#[test]
fn no_kind_of_read_overbooks_a_course() {
    for reading in GUARDED {
        assert_eq!(race(Book::by(reading)), 3, "{reading:?}");
        assert_eq!(race(Book::by(reading).spawned()), 3, "{reading:?} in a task");
    }
}

#[test]
fn an_unguarded_read_adds_no_condition() {
    for reading in UNGUARDED {
        assert!(race(Book::by(reading)) > 3, "{reading:?}");
        assert!(race(Book::by(reading).spawned()) > 3, "{reading:?} in a task");
    }
}

#[test]
fn a_tag_that_cannot_guard_the_decision_does_not_narrow_the_condition() {
    // The projection folds no event with a teacher, and the commands record nothing for course 2.
    for tag in ["course/1", "teacher/8", "course/2"] {
        assert_eq!(race(Book::by(Reading::Projection).requiring(tag)), 3, "{tag}");
    }
}

#[test]
fn an_event_without_a_tag_conflicts_despite_a_required_tag() {
    for reading in [Reading::List, Reading::Projection] {
        run(1, async |host| {
            let node = school(&Arc::default(), false).host(host).start().await.expect("it starts");
            let book = Book { places: 1, ..Book::by(reading) }.requiring("course/1");
            let meanwhile = async {
                // In virtual time, this is between the handler's read and its commit.
                tokio::time::sleep(ms(1)).await;
                node.publish(Moved { seat: 9, course: 1 }).await.expect("published");
            };
            let (answer, ()) = tokio::join!(node.send(book).into_future(), meanwhile);
            assert_eq!(answer, Ok(None), "{reading:?}");
        });
    }
}

#[test]
fn a_tag_does_not_narrow_a_list_by_something_else() {
    for reading in [Reading::ListOfBuilding, Reading::ListOfRange, Reading::TwoLists] {
        run(1, async |host| {
            let node = school(&Arc::default(), false).host(host).start().await.expect("it starts");
            let send = async |course: u32| {
                let book = Book { seat: course, course, ..Book::by(reading) };
                node.send(book.requiring(&format!("course/{course}"))).await.expect("answered")
            };
            // Course 1, whose number is also that of the building, comes last.
            let answers = join_all((1..=8).rev().map(send)).await;
            assert_eq!(answers.into_iter().flatten().count(), 3, "{reading:?}");
        });
    }
}

#[test]
fn a_read_that_lacks_an_event_of_its_own_transaction_is_refused() {
    run(1, async |host| {
        let node = school(&Arc::default(), true).host(host).start().await.expect("it starts");
        for reading in GUARDED {
            for is_spawned in [false, true] {
                let refused = fault(node.send(BookPair { reading, is_spawned }).await);
                assert!(refused.message().contains("`tx.load`"), "{reading:?}: {refused}");
            }
        }
        assert_eq!(node.ask(Count(1)).await, Ok(0));

        for reading in UNGUARDED {
            let pair = BookPair { reading, is_spawned: false };
            assert_eq!(node.send(pair).await, Ok(()), "{reading:?}");
        }
    });
}

#[test]
fn a_read_may_follow_an_event_that_does_not_change_it() {
    for reading in GUARDED {
        run(1, async |host| {
            let node = school(&Arc::default(), true).host(host).start().await.expect("it starts");
            assert_eq!(node.send(FillOther(reading)).await, Ok(0), "{reading:?}");
        });
    }
}

#[test]
fn commands_that_require_different_tags_run_once() {
    for reading in [Reading::List, Reading::Projection, Reading::Query] {
        run(1, async |host| {
            let runs = Arc::default();
            let node = school(&runs, false).host(host).start().await.expect("it starts");
            let send = async |course: u32| {
                let book = Book { seat: course, course, ..Book::by(reading) };
                node.send(book.requiring(&format!("course/{course}"))).await
            };
            for answer in join_all((1..=8).map(send)).await {
                assert_eq!(answer, Ok(Some(0)));
            }
            assert_eq!(runs.load(Ordering::Relaxed), 8, "{reading:?}");
        });
    }
}

#[test]
fn a_tag_that_no_event_declares_is_refused() {
    run(1, async |host| {
        let node = school(&Arc::default(), false).host(host).start().await.expect("it starts");
        for tag in ["cuorse/1", "course/first"] {
            let refused = fault(node.send(Book::by(Reading::Projection).requiring(tag)).await);
            assert!(refused.message().contains("`#[event(tag = …)]`"), "{refused}");
        }
        assert_eq!(node.ask(Count(1)).await, Ok(0));
    });
}

/// Has no view and declares no aggregate, so the node knows the tag only from the event that it records.
struct Doorman(NodeHandle);

#[service]
impl Doorman {
    async fn book(&self, cmd: Book, tx: &mut Tx) -> Answer<Option<u32>> {
        let tag = Tag::new("teacher", &7_u32);
        tx.require(tag.clone());
        let filled = self.0.get()?.events().tag(tag);
        let taken = filled.page(100).await?.events.len() as u32;
        if taken >= cmd.places {
            return Ok(None);
        }
        tx.append(Filled { id: cmd.course, teacher: 7 });
        Ok(Some(taken))
    }
}

#[test]
fn a_handler_that_records_nothing_is_not_refused_for_the_tag_of_its_event() {
    run(1, async |host| {
        let builder = Catga::builder().service(|n| Doorman(n.node_handle()));
        let node = builder.host(host).start().await.expect("it starts");
        let book = |seat| Book { seat, places: 1, ..Book::by(Reading::History) };
        assert_eq!(node.send(book(1)).await, Ok(Some(0)));
        assert_eq!(node.send(book(2)).await, Ok(None));
    });
}

#[test]
fn contention_on_a_view_says_what_to_write() {
    run(1, async |host| {
        let mut limits = Limits::default();
        limits.reruns = 0;
        let builder = school(&Arc::default(), false).limits(limits);
        let node = builder.host(host).start().await.expect("it starts");
        let send = async |seat| node.send(Book { seat, ..Book::by(Reading::Projection) }).await;
        let (first, second) = tokio::join!(send(1), send(2));
        let lost = fault(first.and(second));
        assert_eq!(lost.code(), FaultCode::Contention);
        assert!(lost.message().contains("`tx.require(tag)`"), "{lost}");
    });
}

#[test]
fn serial_handlers_take_turns_while_other_commands_change_their_view() {
    const CALLERS: u32 = 64;
    for (size, is_balanced) in [(1, false), (3, false), (3, true)] {
        for reading in [Reading::Projection, Reading::List] {
            run(1, async move |host| {
                let cluster = TestCluster::on_raft(&host, 1, size);
                let runs = Arc::default();
                let builder = |_: usize| {
                    let builder = school(&runs, false);
                    if is_balanced { builder.balanced() } else { builder }
                };
                let nodes = match size {
                    1 => vec![cluster.start_alone(0, builder(0)).await.expect("it starts")],
                    _ => Vec::from(cluster.start_all(builder).await),
                };
                let node_of = |number: u32| &nodes[number as usize % nodes.len()];

                let is_done = AtomicBool::new(false);
                let clean = async |janitor: u32| {
                    while !is_done.load(Ordering::Relaxed) {
                        node_of(janitor).send(Clean(1000 + janitor)).await.expect("cleaned");
                    }
                };
                let book = async |seat: u32| {
                    let book = Book { seat, places: CALLERS, ..Book::by(reading) };
                    node_of(seat).send(book).await.expect("it never fails with contention")
                };
                let book_all = async {
                    let answers = join_all((0..CALLERS).map(book)).await;
                    is_done.store(true, Ordering::Relaxed);
                    answers
                };
                let (mut answers, _) = tokio::join!(book_all, join_all((0..4).map(clean)));

                answers.sort_unstable();
                assert_eq!(answers, Vec::from_iter((0..CALLERS).map(Some)));
                let runs = runs.load(Ordering::Relaxed);
                assert!(runs <= 8 * CALLERS, "{runs} runs by {reading:?} on {size} nodes");
                cluster.stop(&nodes).await;
            });
        }
    }
}
