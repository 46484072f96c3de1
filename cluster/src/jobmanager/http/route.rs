//! The description of a route: its path, permission, handler, and the types of its request and answer.

use super::permission::Permission;
use crate::actor::Mailbox;
use actix::Actor;
use actix_web::http::Method;
use actix_web::http::header::{HeaderMap, HeaderName, HeaderValue};
use actix_web::web::Data;
use actix_web::{FromRequest, HttpRequest, Route, dev::Payload};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::Value;
use std::convert::Infallible;
use std::future::{Ready, ready};

/// The header of requests that another JobManager has forwarded. They aren't forwarded again.
pub(crate) const FORWARDED: &str = "x-tidegate-forwarded";

/// The header of a forwarded request with the role of its caller.
pub(crate) const CALLER_ROLE: &str = "x-tidegate-caller-role";

/// The header of a forwarded request with the name of its caller.
pub(crate) const CALLER_NAME: &str = "x-tidegate-caller";

/// The headers of an answer that list the ignored settings of Flink, and the ignored fields of its request.
pub(crate) const IGNORED_SETTINGS: &str = "x-tidegate-ignored-settings";
pub(crate) const IGNORED_FIELDS: &str = "x-tidegate-ignored-fields";

/// The longest value of such a header.
const MAX_HEADER_BYTES: usize = 2000;

/// Adds one of these headers. Clients may reject an answer whose body has unknown fields.
pub(crate) fn name_ignored(headers: &mut HeaderMap, header: &'static str, names: &str) {
    if let Ok(value) = HeaderValue::from_str(&names[..names.floor_char_boundary(MAX_HEADER_BYTES)])
    {
        headers.insert(HeaderName::from_static(header), value);
    }
}

/// The body that a route expects in a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Content {
    /// JSON, which is read before the handler runs.
    Small,
    /// A program, which the handler writes to disk while it arrives.
    Program,
    /// A form with such a program in the field `jarfile`.
    ProgramInForm,
}

/// Returns the JSON schema of a type.
pub(crate) type Describe = fn(&mut SchemaGenerator) -> Schema;

/// Returns the order in the body of a request, for the audit log.
pub(crate) type NameOrder = fn(&Value) -> Option<&str>;

/// The answer of a route.
#[derive(Clone, Copy)]
pub(crate) enum Answers {
    /// A status without a body, or a shape of Flink's API.
    Nothing,
    /// JSON of this type.
    Json(Describe),
    /// Content of this media type.
    Other(&'static str),
}

/// A route with the rules for its requests.
pub(crate) struct Entry {
    pub method: fn() -> Method,
    pub path: &'static str,
    pub needs: Permission,
    about: &'static str,
    /// `true` if each JobManager answers itself. Requests to all other routes are forwarded to the leader.
    pub is_local: bool,
    is_idempotent: bool,
    pub content: Content,
    /// The type of the JSON in its requests, if they have any.
    pub takes: Option<Describe>,
    /// The type of its answers. For Flink's API, `flink/shapes.txt` has them.
    pub answers: Answers,
    /// The type of the options in its query, if it has any.
    pub asks: Option<Describe>,
    /// The status of a success.
    pub status: u16,
    /// The status and the type of a failure that is JSON.
    pub fails: Option<(u16, Describe)>,
    /// The parameter of its path that is the id of something new.
    pub new_id: Option<&'static str>,
    /// `None` if its path tells what it does.
    pub name_order: Option<NameOrder>,
    pub handler: fn(Route) -> Route,
}

impl Entry {
    pub const fn new(
        method: fn() -> Method,
        path: &'static str,
        needs: Permission,
        about: &'static str,
        handler: fn(Route) -> Route,
    ) -> Self {
        Entry {
            method,
            path,
            needs,
            about,
            is_local: false,
            is_idempotent: false,
            content: Content::Small,
            takes: None,
            asks: None,
            status: 200,
            fails: None,
            new_id: None,
            name_order: None,
            answers: Answers::Nothing,
            handler,
        }
    }

    /// Lets each JobManager answer itself.
    pub const fn local(self) -> Self {
        Entry { is_local: true, ..self }
    }

    /// Allows to repeat a request whose answer was lost with the leader.
    pub const fn idempotent(self) -> Self {
        Entry { is_idempotent: true, ..self }
    }

    /// Returns the summary for the description of the API.
    pub fn summary(&self) -> &'static str {
        self.about.trim_start().trim_end_matches('.')
    }

    /// Returns `true` if requests change nothing.
    pub fn reads(&self) -> bool {
        (self.method)() == Method::GET
    }

    /// Sets the type of the JSON in its requests.
    pub const fn takes<T: JsonSchema>(self) -> Self {
        Entry { takes: Some(SchemaGenerator::subschema_for::<T>), ..self }
    }

    /// Sets the type of the JSON in its answers.
    pub const fn answers<T: JsonSchema>(self) -> Self {
        Entry { answers: Answers::Json(SchemaGenerator::subschema_for::<T>), ..self }
    }

    /// Sets the type of the options in its query.
    pub const fn asks<T: JsonSchema>(self) -> Self {
        Entry { asks: Some(SchemaGenerator::subschema_for::<T>), ..self }
    }

    /// Says that it answers with 202, before the work is done.
    pub const fn accepts(self) -> Self {
        Entry { status: 202, ..self }
    }

    /// Sets the type of the JSON with which it answers a failure.
    pub const fn fails<T: JsonSchema>(self, status: u16) -> Self {
        Entry { fails: Some((status, SchemaGenerator::subschema_for::<T>)), ..self }
    }

    /// Names the parameter of its path that must be a whole id, which the client chooses.
    pub const fn creates(self, parameter: &'static str) -> Self {
        Entry { new_id: Some(parameter), ..self }
    }

    /// Lets the audit log name the order in its body.
    pub const fn audits(self, name_order: NameOrder) -> Self {
        Entry { name_order: Some(name_order), ..self }
    }

    /// Sets the media type of answers that are not JSON.
    pub const fn answers_with(self, kind: &'static str) -> Self {
        Entry { answers: Answers::Other(kind), ..self }
    }

    /// Returns `true` if a repeated request has no second effect.
    pub fn can_repeat(&self) -> bool {
        self.reads() || self.is_idempotent || self.needs >= Permission::Internal
    }

    /// Lets the handler read the body, because a program is too large for memory.
    pub const fn takes_program(self) -> Self {
        Entry { content: Content::Program, ..self }
    }

    /// Lets the handler read a form with a program.
    pub const fn takes_form(self) -> Self {
        Entry { content: Content::ProgramInForm, ..self }
    }
}

/// Returns a part of this JobManager, for code that runs before the handler.
pub(crate) fn part<T: 'static>(request: &HttpRequest) -> Data<T> {
    request.app_data::<Data<T>>().cloned().expect("every server of a JobManager has its parts")
}

/// A handler takes the address of an actor as an argument.
impl<A: Actor> FromRequest for Mailbox<A> {
    type Error = Infallible;
    type Future = Ready<Result<Self, Infallible>>;

    fn from_request(request: &HttpRequest, _: &mut Payload) -> Self::Future {
        ready(Ok(Mailbox::clone(&part::<Self>(request))))
    }
}

/// Declares a table of routes. Each has its method, the permission that it needs, its path, its handler, and calls of the
/// methods of [`Entry`]. Its comment is its summary in the description of the API.
macro_rules! routes {
    ($(
        $(#[doc = $about:literal])+
        $method:ident($needs:ident) $path:expr => $handler:ident $(, $option:ident $(::<$kind:ty>)? ($($value:expr)?))*;
    )*) => {
        &[$(
            $crate::jobmanager::http::Entry::new(
                || actix_web::http::Method::$method,
                $path,
                $crate::jobmanager::http::Permission::$needs,
                concat!($($about),+),
                |route| route.to($handler),
            )
            $(.$option $(::<$kind>)? ($($value)?))*
        ),*]
    };
}
pub(crate) use routes;
