# Deploys the default branch, and a preview of each merge request.
# Save this as .gitlab-ci.yml, and set your project's name and the previews' URL.
variables:
  COMPOSE_PROJECT_NAME: notes

default:
  image: buildpack-deps:bookworm-scm
  before_script:
    - curl -fsSL "$SWARMR_URL/install.sh" | sh -s -- --prefix ~/.local "$SWARMR_URL"

production:
  stage: deploy
  rules:
    - if: $CI_COMMIT_BRANCH == $CI_DEFAULT_BRANCH
  resource_group: production
  environment: production
  variables:
    SWARMR_CREDENTIALS: $SWARMR_PRODUCTION
  script:
    - ~/.local/bin/swarmr deploy

preview:
  stage: deploy
  rules:
    - if: $CI_MERGE_REQUEST_IID
  resource_group: preview-$CI_MERGE_REQUEST_IID
  environment:
    name: preview/$CI_MERGE_REQUEST_IID
    url: https://preview-$CI_MERGE_REQUEST_IID.notes.example.com
    on_stop: remove-preview
  variables:
    SWARMR_CREDENTIALS: $SWARMR_PREVIEWS
    SWARMR_NAMESPACE: previews
  script:
    - ~/.local/bin/swarmr deploy -E "preview-$CI_MERGE_REQUEST_IID"

# GitLab runs this when the merge request is merged or closed. Its branch may be gone by then.
remove-preview:
  stage: deploy
  rules:
    - if: $CI_MERGE_REQUEST_IID
      when: manual
      allow_failure: true
  resource_group: preview-$CI_MERGE_REQUEST_IID
  environment:
    name: preview/$CI_MERGE_REQUEST_IID
    action: stop
  variables:
    GIT_STRATEGY: none
    SWARMR_CREDENTIALS: $SWARMR_PREVIEWS
    SWARMR_NAMESPACE: previews
  script:
    - ~/.local/bin/swarmr stack rm --volumes "$COMPOSE_PROJECT_NAME-preview-$CI_MERGE_REQUEST_IID"
