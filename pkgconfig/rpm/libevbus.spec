Name:           libevbus
Version:        0.2.0
Release:        1%{?dist}
Summary:        Event bus for C programs, local and through Redis
License:        MIT
URL:            https://libevbus.invalid/
Source0:        %{name}-%{version}.tar.gz

BuildRequires:  gcc
BuildRequires:  make
BuildRequires:  pkgconfig(hiredis) >= 0.14
BuildRequires:  pkgconfig(jansson)
BuildRequires:  pkgconfig(libevent)
BuildRequires:  pkgconfig(libwebsockets)
BuildRequires:  pkgconfig(lua-5.1)
BuildRequires:  pkgconfig(openssl) >= 3

%description
One call publishes an event, one call subscribes. Subscribers in the same
process receive it at once, other processes through Redis. The library delivers
locally whatever Redis does, keeps and sends what could not be sent, reads what
it missed from a history in Redis, and announces what is lost.

%package devel
Summary:        Headers, manual and examples of libevbus
Requires:       %{name}%{?_isa} = %{version}-%{release}
Suggests:       pkgconfig(jansson)

%description devel
What it takes to build programs that use libevbus.

%package -n evbus-tools
Summary:        Event bus on the command line and on the web
Requires:       %{name}%{?_isa} = %{version}-%{release}

%description -n evbus-tools
evbus publishes and shows events of the programs that use libevbus, looks after
groups and dead letters, and finds out why a connection fails. evbus-gateway
offers the bus by HTTP, WebSocket and Server-Sent Events, and has a dashboard.

%prep
%setup -q

%global settings PREFIX=%{_prefix} LIBDIR=%{_libdir} MANDIR=%{_mandir} DOCDIR=%{_docdir}/%{name}-devel

%build
export CFLAGS="%{optflags}" LDFLAGS="%{?build_ldflags}"
%make_build V=1 %{settings} shared

%install
export CFLAGS="%{optflags}" LDFLAGS="%{?build_ldflags}"
%{__make} V=1 %{settings} DESTDIR=%{buildroot} INSTALL="install -p" install-shared
rm %{buildroot}%{_libdir}/libevbus.a

%post -p /sbin/ldconfig
%postun -p /sbin/ldconfig

%files
%license COPYING
%{_libdir}/libevbus.so.0*

%files devel
%doc CHANGELOG.md
%{_docdir}/%{name}-devel/examples
%{_includedir}/evbus*.h
%{_libdir}/libevbus.so
%{_libdir}/libevbus-test.a
%{_libdir}/pkgconfig/evbus*.pc
%{_mandir}/man3/*
%{_mandir}/man7/*

%files -n evbus-tools
%license COPYING
%{_bindir}/evbus*
%{_mandir}/man1/*
%{_mandir}/man5/*

%changelog
* Fri Dec 25 2026 The libevbus authors <packages@libevbus.invalid> - 0.2.0-1
- New release

* Wed Dec 23 2026 The libevbus authors <packages@libevbus.invalid> - 0.1.0-1
- New release
