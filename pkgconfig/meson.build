# libevbus as a part of another Meson project; README.md beside this file shows how.
top = meson.project_source_root()
needs = [
  dependency('hiredis', version: '>=0.14'),
  dependency('libevent'),
  dependency('openssl'),
  dependency('threads'),
]

version = run_command('sh', '-c', '''
  printf %d.%d.%d $(sed -nE 's/.*EVBUS_VERSION_NUMBER 0x(..)(..)(..).*/0x\1 0x\2 0x\3/p' "$1")''',
  '-', top / 'include/evbus.h', check: true).stdout()

# All of lib/ but testing/ is SRC of the Makefile: `make check-structure` compares them.
sources = run_command('find', top / 'lib', '-name', '*.c', '-not', '-path', '*/testing/*', check: true).stdout().strip().split('\n')
scripts = custom_target('scripts.c',
  output: 'scripts.c',
  capture: true,
  command: ['sh', '-c', 'cd "$1" && awk -f lib/redis/scripts/embed.awk lib/redis/conn/script.h', '-', top])

evbus = static_library('evbus', sources, scripts,
  c_args: ['-D_GNU_SOURCE', '-DEVB_VERSION="@0@"'.format(version), '-iquote', top / 'lib'],
  dependencies: needs,
  gnu_symbol_visibility: 'hidden',
  include_directories: '../include',
  override_options: ['c_std=c11'],
  pic: true)
evbus_dep = declare_dependency(version: version,
  link_with: evbus,
  include_directories: ['../include', '../examples/cpp'],
  dependencies: needs)
