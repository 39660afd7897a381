//! Erases the types of our handlers, so that axum's services are compiled once, and its extractors once for each list
//! of arguments.

use std::sync::Arc;

use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, MethodRouter};
use catga_host::BoxFuture;

pub(crate) type Responding = BoxFuture<'static, Response>;

/// A handler of any type, whose extractors need the state `S`.
#[derive(Clone)]
pub(crate) struct Handler<S = ()>(Arc<dyn Fn(Request, S) -> Responding + Send + Sync>);

/// An async function whose arguments are extractors.
pub(crate) trait IntoHandler<Arguments, S> {
    fn into_handler(self) -> Handler<S>;
}

pub(crate) fn handler<A, S>(function: impl IntoHandler<A, S>) -> Handler<S> {
    function.into_handler()
}

pub(crate) fn get<A>(function: impl IntoHandler<A, ()>) -> MethodRouter {
    function.into_handler().on(&Method::GET)
}

impl Handler {
    pub(crate) fn new(respond: impl Fn(Request) -> Responding + Send + Sync + 'static) -> Self {
        Self(Arc::new(move |request, ()| respond(request)))
    }

    pub(crate) fn on(self, method: &Method) -> MethodRouter {
        let filter = MethodFilter::try_from(method.clone()).expect("it is a standard method");
        // As a service, since axum would make one of a handler for each request.
        axum::routing::on_service(filter, axum::handler::Handler::with_state(self, ()))
    }
}

impl<S: Clone + Send + Sync + 'static> Handler<S> {
    pub(crate) fn bound_to(self, state: S) -> Handler {
        Handler::new(move |request| (self.0)(request, state.clone()))
    }

    fn of_axum<T>(inner: impl axum::handler::Handler<T, S, Future = Responding>) -> Self {
        Self(Arc::new(move |request, state| inner.clone().call(request, state)))
    }
}

impl axum::handler::Handler<(), ()> for Handler {
    type Future = Responding;

    fn call(self, request: Request, (): ()) -> Responding {
        (self.0)(request, ())
    }
}

impl<F, R> IntoHandler<(), ()> for F
where
    F: FnOnce() -> R + Clone + Send + Sync + 'static,
    R: Future<Output: IntoResponse> + Send + 'static,
{
    fn into_handler(self) -> Handler {
        Handler::new(move |_| boxed(self.clone()()))
    }
}

macro_rules! into_handler {
    ($($part:ident: $Part:ident),*) => {
        impl<F, R, S, Via, $($Part,)* Last> IntoHandler<(Via, $($Part,)* Last), S> for F
        where
            F: FnOnce($($Part,)* Last) -> R + Clone + Send + Sync + 'static,
            R: Future<Output: IntoResponse> + Send + 'static,
            S: Clone + Send + Sync + 'static,
            $($Part: FromRequestParts<S> + Send + 'static,)*
            Last: FromRequest<S, Via> + Send + 'static,
        {
            fn into_handler(self) -> Handler<S> {
                /// The type of its closure does not depend on `F`.
                fn shared<$($Part,)* Last>(
                    function: Arc<dyn Fn($($Part,)* Last) -> Responding + Send + Sync>,
                ) -> impl FnOnce($($Part,)* Last) -> Responding + Clone + Send + Sync {
                    move |$($part,)* last| function($($part,)* last)
                }
                let function = move |$($part: $Part,)* last: Last| boxed(self.clone()($($part,)* last));
                Handler::<S>::of_axum::<(Via, $($Part,)* Last)>(shared::<$($Part,)* Last>(Arc::new(function)))
            }
        }
    };
}

into_handler!();
into_handler!(first: First);
into_handler!(first: First, second: Second);
into_handler!(first: First, second: Second, third: Third);
into_handler!(first: First, second: Second, third: Third, fourth: Fourth);

fn boxed(response: impl Future<Output: IntoResponse> + Send + 'static) -> Responding {
    Box::pin(async move { response.await.into_response() })
}
