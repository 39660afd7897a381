use catga::mongodb::bson::{Document, doc};
use catga::mongodb::error::{ErrorKind, WriteFailure};
use catga::mongodb::options::{Collation, CollectionOptions, ReadConcern, WriteConcern};
use catga::mongodb::{Client, Collection};
use catga::prelude::*;

type Error = Box<dyn std::error::Error + Send + Sync>;

#[derive(Event, Serialize, Deserialize)]
#[event(name = "shop.sold", stream = Article, key = sku)]
struct Sold { sku: String, cents: u32 }

#[derive(Default, Clone)]
struct Article;

#[aggregate(name = "article")]
impl Article {
    fn sold(&mut self, _event: &Sold) {}
}

struct Sales { documents: Collection<Document> }

#[service]
impl Sales {
    // `apply_once` needs the events of a stream in their order, so none may pass a dead letter.
    #[subscriber(name = "sales-1", each = "cluster", from = "start", on_failure = "park")]
    async fn sold(&self, event: &Sold, delivery: &Delivery) -> Result<(), Error> {
        let update = doc! { "$inc": { "cents": i64::from(event.cents) } };
        apply_once(&self.documents, delivery, update).await
    }
}

/// Applies `update` to the document of the event's stream, unless that has the event already.
async fn apply_once(documents: &Collection<Document>, delivery: &Delivery, mut update: Document) -> Result<(), Error> {
    let meta = delivery.meta.as_ref().ok_or("the event is not recorded")?;
    let (version, journal) = (i64::try_from(meta.version)?, format!("{:x}", meta.position.incarnation));
    // Subscribers overtake each other, so each has its own version and time.
    let (subscriber, at) = (delivery.subscriber.replace('.', "%2E"), i64::try_from(meta.at.as_millis())?);
    let (versions, times) = (format!("versions.{subscriber}"), format!("times.{subscriber}"));
    let stream_at = |version| doc! { "_id": meta.stream.as_str(), "journal": &journal, &versions: version };
    update.insert("$max", doc! { &versions: version, &times: at });
    // The collation of the collection may take two streams for one.
    let exact = || Collation::builder().locale("simple").build();

    // If no document matches, MongoDB inserts one. That fails with a duplicate key if the stream has one.
    let lacks_event = stream_at(doc! { "$not": { "$gte": version } });
    let Err(error) = documents.update_one(lacks_event, update).collation(exact()).upsert(true).await else {
        return Ok(());
    };
    if !matches!(&*error.kind, ErrorKind::Write(WriteFailure::WriteError(error)) if error.code == 11000) {
        return Err(error.into());
    }
    // A failover may still undo the write that caused the duplicate, so a majority must have it. An event that is
    // newer than the document is no repetition: the journal has lost events, and uses their versions again.
    let mut has_event = stream_at(doc! { "$gte": version });
    has_event.insert(times, doc! { "$gte": at });
    match documents.find_one(has_event).collation(exact()).await? {
        Some(_) => Ok(()),
        None => Err(format!("{error}; if retries fail too, check the indexes, or build the documents again").into()),
    }
}

async fn open_sales(url: &str) -> Result<Collection<Document>, Error> {
    let options = CollectionOptions::builder().write_concern(WriteConcern::majority());
    let options = options.read_concern(ReadConcern::majority()).build();
    Ok(Client::with_uri_str(url).await?.database("shop").collection_with_options("sales_1", options))
}

async fn start(documents: Collection<Document>) -> catga::Result<Node> {
    Ok(Catga::builder().service(|_| Sales { documents }).start().await?)
}
