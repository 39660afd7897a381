//! The properties of librdkafka that a program may set.

/// The guarantees of a bridge rest on these. One that ends with a dot stands for all that begin with it.
const FIXED: &str = "acks request.required.acks enable.idempotence enable.gapless.guarantee max.in.flight \
    max.in.flight. retries message.send.max.retries message.timeout.ms delivery. queuing.strategy transactional.id \
    isolation.level check.crcs enable.partition.eof auto. enable.auto. offset.store. allow.auto.create.topics \
    statistics.interval.ms debug log_level log. enabled_events";

/// Methods set these.
const OF_METHODS: &str = "bootstrap.servers metadata.broker.list security.protocol sasl. enable.sasl. ssl.ca. \
    ssl.certificate. ssl.key. group. message.max.bytes";

/// The name under which this crate sets a property. The client applies two names of one property in any order.
pub(crate) fn usual_name(name: &str) -> &str {
    match name {
        "queue.buffering.max.ms" => "linger.ms",
        "fetch.message.max.bytes" => "max.partition.fetch.bytes",
        _ if name.starts_with("topic.metadata.") || name == "topic.blacklist" => name,
        _ => name.trim_start_matches("topic."),
    }
}

/// Errors never quote the value, which may be a password.
pub(crate) fn check(name: &str, value: &str, has_tls: bool) -> Result<(), String> {
    let covers = |entry: &str| entry == name || entry.ends_with('.') && name.starts_with(entry);
    let why = if FIXED.split(' ').any(covers) || (name, value) == ("partitioner", "random") {
        "the guarantees of a bridge rest on it"
    } else if OF_METHODS.split(' ').any(covers) {
        "use the methods of `Kafka` and `KafkaTopic`"
    } else if name.contains("ssl.") && !has_tls {
        "it needs `Kafka::tls`"
    } else {
        return Ok(());
    };
    Err(format!("cannot set the property `{name}`: {why}"))
}
