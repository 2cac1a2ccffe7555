-- The pandoc filter that turns mandoc's HTML for a page of section 3 into Markdown; markdown.sh runs it.

-- luacheck: std lua53, read globals pandoc

local stringify = pandoc.utils.stringify

local function link(element)
    local name, section = stringify(element):match("^(evbus[%w_-]*)%((%d)%)$")
    if name then
        return pandoc.Link(element.content, ("%s%s.%s.md"):format(section == "3" and "" or "../", name, section))
    elseif element.classes:includes("Sx") then
        return pandoc.Link(element.content, "#" .. stringify(element):lower():gsub("[^%w _-]", ""):gsub(" ", "-"))
    elseif element.classes:includes("Lk") then
        return pandoc.Link(element.content, element.target)
    end
    return element.content
end

local function code_block(text, language)
    return pandoc.RawBlock("markdown", "```" .. language .. "\n" .. text .. "\n```\n")
end

-- Joins `key`=`value` and `name`() into one code span each.
local function join_code(inlines)
    local joined = pandoc.List()
    for _, inline in ipairs(inlines) do
        local last = joined[#joined]
        if last and last.t == "Code" and (inline.t == "Code" or inline.t == "Str") then
            local part = inline.t == "Code" and inline.text or inline.text:match("^=") or inline.text:match("^%(%)")
            joined[#joined] = pandoc.Code(last.text .. (part or ""))
            inline = pandoc.Str(inline.text:sub(#(part or "") + 1))
        end
        if inline.text ~= "" then
            joined:insert(inline)
        end
    end
    return joined
end

-- Items without a description share that of the next item, so their tags are joined.
local function tagged_list(list)
    local items, tag = pandoc.List(), pandoc.List()
    for index, item in ipairs(list.content) do
        local blocks = item[2][1] or pandoc.List()
        tag:extend(item[1])
        if index < #list.content and stringify(pandoc.Div(blocks)):gsub("\u{A0}", ""):match("^%s*$") then
            tag:extend({ pandoc.Str(","), pandoc.Space() })
        else
            if blocks[1] and (blocks[1].t == "Plain" or blocks[1].t == "Para") then
                tag = tag .. { pandoc.Str(":"), pandoc.Space() } .. blocks:remove(1).content
            end
            blocks:insert(1, #blocks > 0 and pandoc.Para(tag) or pandoc.Plain(tag))
            items:insert(blocks)
            tag = pandoc.List()
        end
    end
    return pandoc.BulletList(items)
end

-- Drops the page's header and footer. In other tables, a bold first row is the heading.
local function columns(element)
    if not element.classes:includes("Bl-column") then
        return {}
    end
    local simple = pandoc.utils.to_simple_table(element)
    if pandoc.utils.blocks_to_inlines(simple.rows[1][1])[1].t == "Strong" then
        simple.headers = simple.rows:remove(1)
    end
    return pandoc.utils.from_simple_table(simple)
end

local function synopsis(blocks)
    local lines = pandoc.List()
    pandoc.walk_block(pandoc.Div(blocks), {
        Para = function(block)
            local text = stringify(block):gsub("%s+", " "):gsub("^ ", ""):gsub("%* ", "*")
            lines:insert((text:gsub(" #include", "\n#include")))
        end,
        CodeBlock = function(block)
            lines:insert("\n" .. block.text .. "\n")
        end,
    })
    return pandoc.CodeBlock(table.concat(lines, "\n"))
end

local function section(element)
    local first = element.content[1]
    if first and first.t == "Header" and stringify(first) == "SYNOPSIS" then
        return { first, synopsis(element.content) }
    end
    return element.content
end

return {
    { Div = section },
    {
        Link = link,
        Span = function(span)
            return span.content
        end,
        Header = function(header)
            local text = stringify(header)
            return pandoc.Header(header.level + 1, header.level == 1 and text:sub(1, 1) .. text:sub(2):lower() or text)
        end,
        CodeBlock = function(block)
            return code_block(block.text, (block.text:find("^#include") or block.text:find("%);")) and "c" or "text")
        end,
        DefinitionList = tagged_list,
        Table = columns,
    },
    { Inlines = join_code },
}
