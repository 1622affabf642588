//! A cache of Jobs with the API's defaults filled in. Filling them in takes a round trip through JSON, which would be most
//! of the cost of a submission.

use super::manifest::typed_with_defaults;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use steersman_application::client::ApiError;
use steersman_application::jobs::job;
use steersman_domain::Job;
use steersman_domain::jobs::JobOptions;

/// A job type's name, and whether the job has an idempotency key.
type TemplateKey = (&'static str, bool);

/// The most recently used template for each job type.
#[derive(Default)]
pub(crate) struct Templates(Mutex<BTreeMap<TemplateKey, (JobOptions, Job)>>);

impl Templates {
    /// Returns a Job without a name, a namespace or parameters.
    pub(crate) fn get(&self, name: &'static str, options: &JobOptions, is_keyed: bool) -> Result<Job, ApiError> {
        let mut templates = self.0.lock();
        if let Some((cached, template)) = templates.get(&(name, is_keyed))
            && cached == options
        {
            return Ok(template.clone());
        }
        let template = typed_with_defaults(job(name, options, "", is_keyed))?;
        templates.insert((name, is_keyed), (*options, template.clone()));
        Ok(template)
    }
}
