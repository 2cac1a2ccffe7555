"""Ask a Prometheus that watches a running bus for everything that the files of examples/deploy/ query.

queries.py ADDRESS FILE...: prints the queries without an answer. Exit status 1 if there are any.
"""
import json
import re
import sys
import urllib.error
import urllib.parse
import urllib.request

# A metric with its labels. Pages and functions, such as evbus_acl(7), end with a parenthesis or a section.
SELECTOR = re.compile(r'\bevbus_[a-z_]+\b(?!\(|\.\d)(?:\{[^}]*\})?')
VARIABLES = {'$__rate_interval': '10s', '$__range': '10s', '$bus': '.*', '$instance': '.*'}


def has_answer(address: str, query: str) -> bool:
    for name, value in VARIABLES.items():
        query = query.replace(name, value)
    data = urllib.parse.urlencode({'query': query}).encode()
    try:
        with urllib.request.urlopen(f'http://{address}/api/v1/query', data, timeout=5) as answer:
            return bool(json.load(answer)['data']['result'])
    except urllib.error.HTTPError:  # the query has a syntax error
        return False


def main() -> int:
    address = sys.argv[1]
    queries: set[str] = set()
    for path in sys.argv[2:]:
        with open(path, encoding='utf-8') as file:
            text = file.read()
        if path.endswith('dashboard.json'):
            targets = [t for panel in json.loads(text)['panels'] for t in panel.get('targets', [])]
            queries.update(target['expr'] for target in targets)
            text = text.replace('\\"', '"')
        queries.update(SELECTOR.findall(text))
    missing = [query for query in sorted(queries) if not has_answer(address, query)]
    print(f'{len(queries)} queries', *missing, sep='\nno answer: ')
    return 1 if missing or len(queries) < 50 else 0


sys.exit(main())
