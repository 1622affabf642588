//! Pod logs as plain text.

mod hidden;

use crate::call::Call;
use crate::service::ApiService;
use crate::wire::body::{Body, BoxError};
use bytes::Bytes;
use futures_util::stream;
use http::{HeaderValue, Response, header};
use std::time::Duration;
use steersman_apiserver::address::Address;
use steersman_apiserver::status::Failure;
use steersman_application::client::ApiError;
use steersman_domain::ports::LogStream;
use steersman_domain::{Key, Time};
use steersman_driver::api::logs::LogRequest;

impl Call<'_> {
    /// Streams a container's log.
    pub(crate) async fn log(&self, address: &Address) -> Result<Response<Body>, Failure> {
        let key = address.key().ok_or_else(Failure::no_such_path)?;
        let Some(mut masks) = self.masks()? else { return self.open_log(&key).await };
        let response = match self.open_log(&key).await {
            Ok(response) if response.status().is_success() => response,
            Ok(refusal) => return Ok(refusal),
            // The error of a start can quote the command, with its variables expanded.
            Err(mut failure) => {
                masks.hide_in_error(&key, &mut failure).await?;
                return Err(failure);
            }
        };
        // A forwarded log is hidden here too, since the other server does not know the user.
        let mask = masks.of_log(&key, None, &[]).await?;
        let mut response = response.map(|log| hidden::hide(log, mask));
        response.headers_mut().remove(header::CONTENT_LENGTH);
        Ok(response)
    }

    async fn open_log(&self, key: &Key) -> Result<Response<Body>, Failure> {
        let request = self.log_request()?;
        let source = match self.api().logs(key, &request).await {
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
        let since = self.log_since()?;
        Ok(LogRequest {
            container: self.query.get("container").into(),
            follow: self.query.flag("follow")?,
            previous: self.query.flag("previous")?,
            tail: self.number_from("tailLines", 0)?,
            since,
            timestamps: self.query.flag("timestamps")?,
            limit_bytes: self.number_from("limitBytes", 1)?,
        })
    }

    /// Returns a parameter that must be at least `min`, which is 0 or 1.
    pub(super) fn number_from(&self, name: &str, min: i64) -> Result<Option<u64>, Failure> {
        match self.query.number(name)? {
            Some(n) if n < min => {
                let detail = if min == 0 { "must be greater than or equal to 0" } else { "must be greater than 0" };
                Err(Failure::invalid_parameter(name, format!("Invalid value: {n}: {detail}")))
            }
            other => Ok(other.map(i64::unsigned_abs)),
        }
    }

    /// Returns the time of `sinceSeconds` or `sinceTime`.
    pub(super) fn log_since(&self) -> Result<Option<Time>, Failure> {
        match (self.number_from("sinceSeconds", 1)?, self.query.get("sinceTime")) {
            (Some(_), text) if !text.is_empty() => Err(Failure::invalid_parameter(
                "sinceTime",
                "at most one of sinceTime or sinceSeconds may be specified",
            )),
            (Some(secs), _) => {
                let now = self.api().now();
                let back = i64::try_from(Duration::from_secs(secs).as_micros()).unwrap_or(i64::MAX);
                Ok(Some(Time::from_micros(now.micros().saturating_sub(back))))
            }
            (None, "") => Ok(None),
            (None, text) => Time::parse(text).map(Some).map_err(|e| Failure::bad_request(e.to_string())),
        }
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
