//! One pull: tries the servers and accounts in order, and fetches what the store lacks.

use super::auth::host_credentials;
use super::collection::{make_room, sweep, with_obstacle};
use super::confinement::TrustedServers;
use super::disk::{BLOBS, Disk, Record};
use super::download::{blocking, fetch_layer};
use super::http::Http;
use super::lock::FileLock;
use super::manifest::{Config, Descriptor, Document, MAX_INDEX_DEPTH, Manifest};
use super::registry::{Endpoint, Repository};
use super::settings::ImageSettings;
use super::trust::Certificates;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use steersman_domain::ports::{
    Image, ImageError, ImageOrigin, ProgressFn, PullProgress, PullRequest, RegistryCredential,
};
use steersman_network::outbound::Proxies;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// The input of a pull.
pub(super) struct Pull {
    pub(super) disk: Arc<Disk>,
    pub(super) settings: Arc<ImageSettings>,
    /// Limits the layers in progress across all pulls.
    pub(super) slots: Arc<Semaphore>,
    pub(super) request: PullRequest,
    pub(super) progress: Arc<ProgressFn<'static>>,
    /// The digests of the layers, packed and unpacked, once the manifest is known.
    pub(super) wanted: Mutex<Vec<String>>,
}

/// Returns an error of the same type with a changed message.
fn reword(error: ImageError, change: impl FnOnce(String) -> String) -> ImageError {
    match error {
        ImageError::NotFound(message) => ImageError::NotFound(change(message)),
        ImageError::Denied(message) => ImageError::Denied(change(message)),
        ImageError::Invalid(message) => ImageError::Invalid(change(message)),
        ImageError::Throttled { message, retry_after } => {
            ImageError::Throttled { message: change(message), retry_after }
        }
        other => ImageError::Unavailable(change(other.to_string())),
    }
}

/// Registries throttle anonymous clients and hide private images from them, so a failed sign-in may be the real cause.
fn with_sign_in_problem(error: ImageError, problem: Option<String>) -> ImageError {
    match problem {
        Some(problem) => reword(error, |message| format!("{message}; before that, signing in failed: {problem}")),
        None => error,
    }
}

impl Pull {
    /// Pulls the image. If the disk lacks space, removes the unused images and tries again.
    pub(super) async fn run(&self) -> Result<Image, ImageError> {
        let mut result = self.try_servers().await;
        if let Err(ImageError::NoSpace(_)) = &result {
            result = self.try_with_more_room().await;
        }
        if let Err(ImageError::NoSpace(_)) = &result {
            // The fetched part would keep the disk full, and so have pods evicted.
            let disk = self.disk.clone();
            let _left_to_the_next_collection = blocking(move || sweep(&disk, Duration::ZERO)).await;
        }
        result
    }

    async fn try_with_more_room(&self) -> Result<Image, ImageError> {
        let disk = self.disk.clone();
        let threshold = self.settings.collection_threshold;
        let wanted = self.wanted.lock().clone();
        let obstacle = blocking(move || make_room(&disk, threshold, &wanted)).await?;
        self.try_servers().await.map_err(|error| with_obstacle(error, obstacle))
    }

    async fn try_servers(&self) -> Result<Image, ImageError> {
        let disk = self.disk.clone();
        let reference = self.request.reference.clone();
        let registry = self.request.reference.registry();
        let (protected, present) = blocking(move || Ok((disk.protect()?, disk.find(&reference.to_string())?))).await?;
        let protected = Arc::new(protected);
        // The digest of a copy is only the word of another node, so it cannot stand in for the manifest.
        let present = present.filter(|record| record.origin.copied_from.is_none()).map(|record| record.image);
        let trusted =
            if self.request.is_confined { TrustedServers::named_in(&self.settings) } else { TrustedServers::All };
        let mut failure: Option<ImageError> = None;
        for endpoint in Endpoint::all(&self.settings, registry) {
            let certificates = Certificates::find(&self.settings, registry, &endpoint.host);
            let http = Arc::new(Http::new(certificates, Proxies::from_environment(), trusted.clone(), &self.settings));
            match self.with_any_account(&http, &endpoint, &protected, present.as_ref()).await {
                Ok(image) => return Ok(image),
                // No other server would help, and the errors of the others are beside the point.
                Err(error @ ImageError::NoSpace(_)) => return Err(error),
                Err(error) => {
                    let earlier = failure.take().map(|earlier| format!("{earlier}; ")).unwrap_or_default();
                    failure = Some(reword(error, |message| earlier + &message));
                }
            }
        }
        Err(failure.unwrap_or_else(|| ImageError::Invalid(format!("{registry} is not a valid address"))))
    }

    /// The last attempt is anonymous, so that an expired account does not block public images.
    async fn with_any_account(
        &self,
        http: &Arc<Http>,
        endpoint: &Endpoint,
        protected: &Arc<FileLock>,
        present: Option<&Image>,
    ) -> Result<Image, ImageError> {
        let (accounts, problem) = self.accounts(endpoint).await;
        let mut first_denial = None;
        let mut first_absence = None;
        let mut sign_in_problem = problem.clone();
        for account in accounts.iter().cloned().map(Some).chain([None]) {
            let has_credentials = account.is_some();
            let origin = ImageOrigin::pulled(self.request.audience(account.as_ref()));
            let repository = Repository::new(http.clone(), endpoint.clone(), self.request.reference.clone(), account);
            match self.fetch(Arc::new(repository), protected, present, origin).await {
                Err(ImageError::Denied(message)) => {
                    if has_credentials {
                        sign_in_problem.get_or_insert_with(|| message.clone());
                    }
                    first_denial.get_or_insert(message);
                }
                // Some registries hide an image from an account that may not read it.
                Err(ImageError::NotFound(message)) => first_absence = first_absence.or(Some(message)),
                Err(error @ ImageError::Throttled { .. }) => return Err(with_sign_in_problem(error, sign_in_problem)),
                other => return other,
            }
        }
        if let Some(message) = first_absence {
            return Err(with_sign_in_problem(ImageError::NotFound(message), sign_in_problem));
        }
        let advice = match problem {
            Some(problem) => format!("the host's registry credentials are unusable: {problem}"),
            None if accounts.is_empty() => {
                "check the name; a private image needs imagePullSecrets or `docker login`".into()
            }
            None => "check the name, and the credentials in imagePullSecrets or ~/.docker/config.json".into(),
        };
        Err(ImageError::Denied(format!("{} ({advice})", first_denial.unwrap_or_default())))
    }

    /// Returns the accounts for a server, and the reason if those of the host cannot be read. A
    /// mirror does not get the accounts of the registry.
    async fn accounts(&self, endpoint: &Endpoint) -> (Vec<RegistryCredential>, Option<String>) {
        let mut accounts = if endpoint.is_mirror { Vec::new() } else { self.request.credentials.clone() };
        let there = format!("{}/{}", endpoint.host, self.request.reference.repository()).parse();
        let (Some(file), Ok(there)) = (&self.settings.docker_config, there) else { return (accounts, None) };
        let problem = host_credentials(file, &there).await.map(|found| accounts.extend(found)).err();
        (accounts, problem)
    }

    async fn fetch(
        &self,
        repository: Arc<Repository>,
        protected: &Arc<FileLock>,
        present: Option<&Image>,
        origin: ImageOrigin,
    ) -> Result<Image, ImageError> {
        let reference = &self.request.reference;
        if let Some(present) = present
            && repository.current_digest(reference.version()).await?.is_some_and(|digest| digest == present.digest)
        {
            let disk = self.disk.clone();
            let image = present.clone();
            return blocking(move || disk.widen_audience(&image, &origin.audience).map(|()| image)).await;
        }
        let (digest, document) = repository.manifest(reference.version()).await?;
        let is_index = matches!(document, Document::Index(_));
        let manifest = resolve(&repository, document).await?;
        let config = repository.config(&manifest.config.digest).await?;
        let parsed = Config::parse(&config)?;
        if !is_index {
            parsed.check_platform(&reference.to_string())?;
        }
        self.fetch_layers(repository, protected, parsed.layers_of(&manifest)?).await?;
        let disk = self.disk.clone();
        let record = Record::new(reference, &digest, manifest, false, origin);
        blocking(move || disk.put_document(&config).and_then(|_| disk.put_record(&record)).map(|()| record.image)).await
    }

    async fn fetch_layers(
        &self,
        repository: Arc<Repository>,
        protected: &Arc<FileLock>,
        mut layers: Vec<(Descriptor, String)>,
    ) -> Result<(), ImageError> {
        *self.wanted.lock() =
            layers.iter().flat_map(|(layer, diff_id)| [layer.digest.clone(), diff_id.clone()]).collect();
        // The largest takes longest, so it starts first.
        layers.sort_by_key(|(layer, _)| std::cmp::Reverse(layer.size));
        let missing =
            layers.iter().map(|(layer, _)| layer).filter(|layer| !self.disk.path(BLOBS, &layer.digest).exists());
        let sizes: BTreeMap<&String, u64> = missing.map(|layer| (&layer.digest, layer.size)).collect();
        let total_bytes = sizes.values().fold(0_u64, |sum, size| sum.saturating_add(*size));
        let done: BTreeMap<String, u64> = sizes.into_keys().map(|digest| (digest.clone(), 0)).collect();
        let done = Arc::new(Mutex::new(done));
        let mut tasks = JoinSet::new();
        for (layer, diff_id) in layers {
            let disk = self.disk.clone();
            let protected = protected.clone();
            let repository = repository.clone();
            let slots = self.slots.clone();
            let progress = self.progress.clone();
            let done = done.clone();
            let digest = layer.digest.clone();
            let report = move |bytes| {
                let mut done = done.lock();
                done.get_mut(&digest).into_iter().for_each(|of_layer| *of_layer = bytes);
                progress(PullProgress { done_bytes: done.values().sum(), total_bytes });
            };
            tasks.spawn(async move {
                let _slot = slots.acquire().await;
                fetch_layer(disk, protected, &repository, layer, diff_id, &report).await
            });
        }
        while let Some(fetched) = tasks.join_next().await {
            if let Err(error) = fetched.map_err(|error| ImageError::Unavailable(error.to_string()))? {
                // The other downloads protect the store until they have ended.
                tasks.shutdown().await;
                return Err(error);
            }
        }
        Ok(())
    }
}

/// Returns the manifest for this platform.
async fn resolve(repository: &Repository, mut document: Document) -> Result<Manifest, ImageError> {
    for _ in 0..MAX_INDEX_DEPTH {
        match document {
            Document::Manifest(manifest) => return Ok(manifest),
            Document::Index(next) => document = repository.manifest(&next).await?.1,
        }
    }
    Err(ImageError::Invalid(format!("more than {MAX_INDEX_DEPTH} nested indexes")))
}
