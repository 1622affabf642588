//! Writes that an admission step outside of this crate has reviewed.

use crate::api::Api;
use crate::api::write::batch::WriteResult;
use steersman_application::client::{ApiError, Write, WriteOptions};

impl Api {
    /// Performs the admitted writes, and returns the rejections of the others in their places. One rejection
    /// stops all writes of a transaction.
    #[doc(hidden)]
    pub async fn write_reviewed(
        &self,
        reviewed: Vec<Result<Write, ApiError>>,
        options: &WriteOptions,
    ) -> Vec<WriteResult> {
        if let Some(Err(error)) = reviewed.iter().find(|write| options.atomic && write.is_err()) {
            return reviewed.iter().map(|_| Err(error.clone())).collect();
        }
        let mut admitted = Vec::with_capacity(reviewed.len());
        let rejections: Vec<_> = reviewed.into_iter().map(|write| write.map(|write| admitted.push(write))).collect();
        let mut results = self.perform_writes(admitted, options).await.into_iter();
        let missing = || Err(ApiError::Unavailable("no response from the store".into()));
        rejections.into_iter().map(|verdict| verdict.and_then(|()| results.next().unwrap_or_else(missing))).collect()
    }
}
