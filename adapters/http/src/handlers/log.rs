//! Pod logs as plain text.

use crate::service::{ApiService, Call};
use crate::wire::body::{Body, BoxError};
use bytes::Bytes;
use futures_util::stream;
use http::{HeaderValue, Response, header};
use std::time::Duration;
use steersman_apiserver::address::Address;
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;
use steersman_domain::Time;
use steersman_domain::ports::LogStream;
use steersman_driver::api::logs::LogRequest;

impl Call<'_> {
    /// Streams a container's log.
    pub(crate) async fn log(&self, address: &Address) -> Result<Response<Body>, Failure> {
        let key = address.key().ok_or_else(Failure::no_such_path)?;
        let request = self.log_request()?;
        let source = match self.api().logs(&key, &request).await {
            // The node's agent may be connected to another server.
            Err(error @ ApiError::Unavailable(_)) => return self.forward_to_any(Bytes::new(), error.into()).await,
            source => source?,
        };
        let reader = LogReader { service: self.service.clone(), source };
        let mut response = Response::new(Body::stream(stream::unfold(reader, LogReader::next_chunk)));
        response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        Ok(response)
    }

    fn log_request(&self) -> Result<LogRequest, Failure> {
        let at_least = |name: &str, min: i64| match self.query.number(name)? {
            Some(n) if n < min => {
                let detail = if min == 0 { "must be greater than or equal to 0" } else { "must be greater than 0" };
                Err(Failure::invalid_parameter(name, format!("Invalid value: {n}: {detail}")))
            }
            other => Ok(other.map(i64::unsigned_abs)),
        };
        let since_secs = at_least("sinceSeconds", 1)?;
        let since = match (since_secs, self.query.get("sinceTime")) {
            (Some(_), text) if !text.is_empty() => {
                return Err(Failure::invalid_parameter(
                    "sinceTime",
                    "at most one of sinceTime or sinceSeconds may be specified",
                ));
            }
            (Some(secs), _) => {
                let now = self.api().now();
                let back = i64::try_from(Duration::from_secs(secs).as_micros()).unwrap_or(i64::MAX);
                Some(Time::from_micros(now.micros().saturating_sub(back)))
            }
            (None, "") => None,
            (None, text) => Some(Time::parse(text).map_err(|e| Failure::bad_request(e.to_string()))?),
        };
        Ok(LogRequest {
            container: self.query.get("container").into(),
            follow: self.query.flag("follow")?,
            previous: self.query.flag("previous")?,
            tail: at_least("tailLines", 0)?,
            since,
            timestamps: self.query.flag("timestamps")?,
            limit_bytes: at_least("limitBytes", 1)?,
        })
    }
}

struct LogReader {
    service: ApiService,
    source: Box<dyn LogStream>,
}

impl LogReader {
    async fn next_chunk(mut self) -> Option<(Result<Bytes, BoxError>, LogReader)> {
        let mut stopping = self.service.stopping();
        let chunk = tokio::select! {
            biased;
            _ = stopping.wait_for(|stop| *stop) => return None,
            chunk = self.source.next() => chunk,
        };
        match chunk {
            Ok(Some(chunk)) => Some((Ok(chunk), self)),
            Ok(None) => None,
            // The success status has already been sent, so the stream can only be aborted.
            Err(error) => Some((Err(error.into()), self)),
        }
    }
}
