//! Answers HEAD wherever GET is answered: monitors and load balancers send it to `/health`.

use actix_web::body::{BodySize, BodyStream, BoxBody, MessageBody};
use actix_web::dev::ServiceResponse;
use actix_web::http::Method;
use actix_web::web::Bytes;
use actix_web::{Route, guard, web};
use futures_util::stream;
use std::convert::Infallible;

/// Creates a route for GET and HEAD.
pub(super) fn get() -> Route {
    web::route().guard(guard::Any(guard::Get()).or(guard::Head()))
}

/// Ends a stream that answers HEAD. The server sends no body there, but would wait for its end before the next request of the
/// connection.
pub fn end_stream_of_head(response: ServiceResponse<BoxBody>) -> ServiceResponse<BoxBody> {
    let is_stream = response.response().body().size() == BodySize::Stream;
    if response.request().method() != Method::HEAD || !is_stream {
        return response;
    }

    // An empty stream, unlike an empty body, leaves the headers as they are for GET.
    let empty = stream::empty::<Result<Bytes, Infallible>>();
    response.map_body(|_, _| BoxBody::new(BodyStream::new(empty)))
}

#[cfg(test)]
mod tests {
    use crate::http::{HttpSettings, HttpSocket};
    use crate::monitoring::telemetry::Telemetry;
    use std::sync::Arc;
    use std::time::Duration;
    use tidegate_engine::clock::Clock;
    use tidegate_engine::graph::JobSettings;
    use tidegate_engine::job::GraphRef;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpStream;
    use tokio::time::timeout;

    fn telemetry() -> Telemetry {
        let graph = GraphRef::default();
        graph.edit(|graph| {
            let task = graph.add_task();
            let vertex = graph.add_vertex(task);
            graph.add_operator(vertex, "numbers", "source");
            graph.set_factory(task, Arc::new(|_| unreachable!("nothing runs")));
        });
        let settings = JobSettings { parallelism: 1, ..JobSettings::default() };
        let job = graph.finish("asked", settings).expect("a sound graph");
        Telemetry::new(Arc::new(job), Clock::System)
    }

    /// Sends HEAD, and returns the answer up to the end of its headers.
    async fn head(stream: &mut TcpStream, path: &str) -> String {
        let request = format!("HEAD {path} HTTP/1.1\r\nHost: localhost\r\n\r\n");
        let sent = stream.write_all(request.as_bytes()).await;
        sent.expect("the server reads");
        let mut answer = Vec::new();
        while !answer.ends_with(b"\r\n\r\n") {
            let byte = timeout(Duration::from_secs(10), stream.read_u8()).await;
            let byte = byte.unwrap_or_else(|_| panic!("HEAD {path} is not answered"));
            answer.push(byte.expect("the connection stays open"));
        }
        String::from_utf8_lossy(&answer).into_owned()
    }

    #[test]
    fn one_connection_gets_the_headers_of_each_path() {
        actix_rt::System::new().block_on(async {
            let settings =
                HttpSettings { address: Some("127.0.0.1:0".to_owned()), ..HttpSettings::default() };
            let socket = HttpSocket::bind(&settings).expect("a free port");
            let address = socket.address();
            let server = socket.serve(telemetry()).expect("it serves");
            let handle = server.handle();
            actix_rt::spawn(server);
            let mut stream = TcpStream::connect(address).await.expect("it listens");
            let job = "/tidegate/v1/jobs/current";
            for (path, kind) in [
                ("/", "text/html"),
                (&*format!("{job}/live"), "text/event-stream"),
                ("/health", "application/json"),
                ("/metrics", "text/plain"),
                (job, "application/json"),
            ] {
                // A body would be in front of the next answer.
                let answer = head(&mut stream, path).await;
                assert!(answer.starts_with("HTTP/1.1 200"), "{path}: {answer}");
                assert!(answer.contains(&format!("content-type: {kind}")), "{answer}");
            }
            handle.stop(false).await;
        });
    }
}
