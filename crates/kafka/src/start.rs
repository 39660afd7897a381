use catga_broker::{Starts, Unavailable};

use crate::client::Connector;
use crate::{KafkaTopic, group};

/// Where a new inbox begins, if not at the oldest records.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Start {
    Group,
    Now,
}

impl Start {
    pub(crate) async fn offsets(self, topic: &KafkaTopic) -> Result<Starts, Unavailable> {
        let survey = topic.surveyor()?.fresh().await?;
        let count = survey.partition_count()?;
        let offsets: Result<Vec<u64>, _> = match self {
            Self::Now => (0..count).map(|number| Ok(survey.offsets(number)?.end)).collect(),
            Self::Group => {
                let name = topic.group_name().to_owned();
                Connector::call(topic, move |connector| of_group(connector, &name, count)).await
            }
        };
        Ok((0..count).map(|number| topic.partition_name(number)).zip(offsets?).collect())
    }
}

/// The offsets of `count` partitions, with zero for those that the group lacks. Blocks.
fn of_group(connector: &Connector, name: &str, count: usize) -> Result<Vec<u64>, String> {
    let consumer = group::consumer(connector, name)?;
    let numbers = (0..).take(count);
    let stored = group::stored(&consumer, &connector.topic, numbers.clone())
        .map_err(|error| format!("cannot read the offsets of the group `{name}`: {error}"))?;
    // With a misspelt name, all records would run again.
    if stored.is_empty() {
        return Err(format!(
            "the group `{name}` has no offsets of this topic: correct its name, or remove `from_group`"
        ));
    }
    Ok(numbers.map(|number| stored.get(&number).map_or(0, |stored| stored.offset)).collect())
}
