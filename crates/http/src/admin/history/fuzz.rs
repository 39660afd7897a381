use axum::http::Request;
use catga_fuzz::Choices;
use catga_runtime::HistoryCursor;
use catga_vocabulary::{Offset, Position};

use super::parameters::{self, Parameters, Point};
use super::{NextPage, Rejection};

/// The cursor in a query string; none if it is no URL.
fn read(query: &str) -> Option<Result<Option<HistoryCursor>, Rejection>> {
    let request = Request::builder().uri(format!("/events{query}")).body(()).ok()?;
    let mut parameters = Parameters::of(&request.into_parts().0);
    let after = parameters.one("after", parameters::cursor);
    parameters.one("since", parameters::time);
    parameters.one("from", Point::parse);
    parameters.one("limit", parameters::limit);
    parameters.flag("backwards");
    Some(parameters.finish().map(|_| after))
}

#[test]
fn a_client_goes_on_where_its_page_ended() {
    catga_fuzz::target!(10_000, 128, |input: &[u8]| {
        let mut choices = Choices::new(input);
        let offset = Offset(choices.number());
        let position = Position { incarnation: choices.number(), partition: 0, offset };
        let cursor: HistoryCursor = match choices.flip() {
            true => format!("{position}.{}", choices.number() as u32).parse().expect("a cursor"),
            false => position.into(),
        };
        let given = ["since", "from", "limit", "backwards", "after"];
        let values = ["2026-11-21T09:30:00+01:00", "2026-11-21", "7", "TRUE", "1-0-1"];
        let given = given.into_iter().zip(values).filter(|_| choices.flip());
        let given = given.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
        let query = NextPage(given).with("after", cursor);
        assert_eq!(read(&query).expect("a URL").expect("it is valid"), Some(cursor), "{query}");
        let mut changed = query.into_bytes();
        choices.change(&mut changed);
        if let Some(Err(rejection)) = read(&String::from_utf8_lossy(&changed)) {
            assert!(matches!(&rejection, Rejection::Invalid(invalid) if !invalid.is_empty()));
        }
    });
}
