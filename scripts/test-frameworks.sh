#!/usr/bin/env bash
# Installs the wheel outside the checkout, and runs tests/frameworks on it. Arguments go to pytest. WHEEL names another wheel.
set -euo pipefail
cd "$(dirname "$0")/.."

pins=$PWD/python/requirements-dev.txt
sources=${DISTKV_CACHE:-${XDG_CACHE_HOME:-$HOME/.cache}/distkv}/framework-sources
wheel=${WHEEL:-$(echo dist/python/*.whl)}
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
# Apache's workers run as another user.
chmod 755 "$work"
[ -n "${SKIP_SETUP:-}" ] || scripts/setup.sh uwsgi-plugin-python3 apache2-bin libapache2-mod-wsgi-py3 tomcat10-common procps

.venv/bin/python -m venv "$work/venv"
pip=("$work/venv/bin/pip" --quiet --disable-pip-version-check)
"${pip[@]}" install --no-compile --constraint "$pins" --requirement tests/frameworks/requirements.txt \
    "${wheel}[cachelib,celery,django,flask-caching,langgraph,limits]"

# The frameworks' tests are only in their source distributions.
for name in cachelib celery Django Flask-Caching kombu limits; do
    pin=$(grep "^$name==" "$pins")
    compgen -G "$sources/$pin/*.tar.gz" >/dev/null || "${pip[@]}" download --no-deps --no-binary "$name" --dest "$sources/$pin" "$pin"
    mkdir "$work/$name"
    case $name in celery | kombu) tests=t ;; *) tests=tests ;; esac
    tar -xf "$sources/$pin"/*.tar.gz -C "$work/$name" --strip-components=1 --wildcards --no-wildcards-match-slash "*/$tests"
done

FRAMEWORK_SOURCES=$work PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 "$work/venv/bin/python" -m pytest tests/frameworks "$@"

[ "$#" -eq 0 ] || exit 0
# The older versions of Celery that the adapter supports, with their kombu.
for versions in 5.6.3/5.6.2 5.5.3/5.5.4; do
    "${pip[@]}" install --no-compile "celery==${versions%/*}" "kombu==${versions#*/}"
    PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 "$work/venv/bin/python" -m pytest tests/frameworks/test_celery.py -k directory
done
