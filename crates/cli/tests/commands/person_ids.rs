//! A person has the id that the program has given, also with `/` and `%` in it.

use std::error::Error;

use catga::prelude::*;
use catga::{PersonErased, Personal, RootKeys, Routes};

use crate::{catga, serve};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "member.join", reply = Personal<String>)]
struct Join {
    id: String,
    /// The second part of the id.
    number: Option<u32>,
}

struct Club;

#[service]
impl Club {
    async fn join(&self, cmd: Join, tx: &mut Tx) -> Answer<Personal<String>> {
        let person = match cmd.number {
            Some(number) => tx.person(&(&cmd.id, number)).await?,
            None => tx.person(&cmd.id).await?,
        };
        Ok(person.encrypt(&person.id().to_owned())?)
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_operator_erases_exactly_the_person_with_the_id() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let builder = Catga::builder().personal_data(RootKeys::random()).service(|_| Club);
    let node = builder.data_dir(dir.path()).start().await?;
    let at = serve(&node, Routes::new("Club")).await;
    let erase = |id| catga(&["people", "erase", id, "--reason", "asked", "--at", at], dir.path());
    let join = async |id: &str, number| node.send(Join { id: id.into(), number }).await.expect(id);

    let mut people = Vec::new();
    for id in ["a%2Fb", "a/b", "50%", " c", "c"] {
        people.push((id, join(id, None).await));
    }
    people.push(("d/1", join("d", Some(1)).await));
    for (id, data) in people {
        assert_eq!(node.people().decrypt(&data).await?.as_deref(), Some(id));
        assert!(erase(id).status.success(), "{id}");
        assert_eq!((node.people().decrypt(&data).await?, data.person()), (None, id));
        let newest = node.events().of::<PersonErased>().backwards().page(1).await?;
        assert_eq!(newest.events[0].decode::<PersonErased>()?.person, id);
    }

    let (text, pair) = (join("e/1", None).await, join("e", Some(1)).await);
    let refusal = String::from_utf8(erase("e/1").stderr)?;
    assert!(refusal.contains("`catga.person/e%2F1` or `catga.person/e/1`"), "{refusal}");
    assert!(erase("catga.person/e/1").status.success());
    assert!(node.people().decrypt(&text).await?.is_some());
    assert!(node.people().decrypt(&pair).await?.is_none());
    node.shutdown().await;
    Ok(())
}
